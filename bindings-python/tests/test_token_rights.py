"""A token's rights for each database, and how a device follows `update_token`."""

import json
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import Fleet, check, until
from quorumlite import Database, Node
from test_tokens import open_member, refusal

INSERT = "INSERT INTO t VALUES (?)"
ANN, NORTH, SOUTH, PRICES = "users/ann", "teams/north", "teams/south", "prices"


def create(server: Node, name: str) -> None:
    database = server.create_database(name)
    database.execute("CREATE TABLE t(v TEXT PRIMARY KEY)")
    database.execute(INSERT, [f"first of {name}"])


def added(database: Database) -> list[str]:
    return [v for (v,) in database.query("SELECT v FROM t WHERE v NOT LIKE 'first %' ORDER BY v")]


def catch_up(device: Node) -> None:
    device.database(ANN).query("SELECT 1", consistency="linearizable")


def rejected(device: Node) -> list[tuple[str, str | None]]:
    return [(it.database, it.error and it.error.code) for it in device.outbox.rejected()]


def access(server: Node) -> tuple[str, list[str], list[str]]:
    [token] = server.tokens()
    return token.rights, list(token.databases), list(token.read_only)


@pytest.fixture
def token(fleet: Fleet) -> str:
    for name in (ANN, NORTH, SOUTH, PRICES):
        create(fleet.server, name)
    return fleet.server.issue_token("phone", "write", databases=[ANN, NORTH], read_only=[PRICES])


@pytest.fixture
def phone(fleet: Fleet, token: str) -> Iterator[Node]:
    with fleet.device(token=token, offline_writes=True) as device:
        yield device


@pytest.mark.parametrize("offline_writes", [False, True])
def test_a_write_to_a_read_only_database_fails_online_and_offline(
    fleet: Fleet, token: str, offline_writes: bool
) -> None:
    def in_transaction(tx: quorumlite.Transaction) -> None:
        tx.execute(INSERT, ["cheap"])

    with fleet.device(token=token, offline_writes=offline_writes) as device:
        prices = device.database(PRICES)
        device.execute(INSERT, ["own"])
        device.outbox.flush()
        fleet.server.database(PRICES).execute(INSERT, ["new price"])
        catch_up(device)
        for _ in ("online", "offline"):
            for call, *arguments in [
                (prices.execute, INSERT, ["cheap"]),
                (prices.execute_batch, [(INSERT, ["cheap"])]),
                (prices.outbox.add, INSERT, ["cheap"]),
                (prices.run_in_transaction, in_transaction),
            ]:
                assert refusal(call, *arguments) == "FORBIDDEN_RIGHTS", call
            device.suspend()
        assert (added(prices), device.outbox.pending()) == (["new price"], [])
    assert added(fleet.server.database(ANN)) == ["own"]
    assert added(fleet.server.database(PRICES)) == ["new price"]


def test_a_connected_device_gains_and_loses_databases(fleet: Fleet, phone: Node) -> None:
    def stored() -> bytes:
        return b"".join(file.read_bytes() for file in (fleet.dir / "device").rglob("*.db*"))

    north = phone.database(NORTH)
    assert b"first of teams/north" in stored()
    fleet.server.update_token("phone", databases=[ANN, SOUTH])
    # No commit and no call to the cluster prompts it.
    until(lambda: phone.databases() == [PRICES, SOUTH, ANN])
    assert refusal(north.execute, INSERT, ["late"]) == "CONFIG_DATABASE_UNKNOWN"
    phone.database(SOUTH).execute(INSERT, ["from the phone"])
    phone.outbox.flush()
    fleet.server.database(SOUTH).execute(INSERT, ["from the server"])
    until(lambda: added(phone.database(SOUTH)) == ["from the phone", "from the server"])
    phone.close()
    assert b"first of teams/north" not in stored()


def test_a_device_opens_offline_with_the_rights_that_it_has_learnt(
    fleet: Fleet, token: str
) -> None:
    fleet.device(token=token).close()
    fleet.server.update_token("phone", databases=[ANN, PRICES], read_only=[SOUTH])
    with fleet.device(token=token) as device:
        catch_up(device)
    with fleet.offline(), fleet.device(token=token, offline_writes=True) as device:
        assert device.databases() == [PRICES, SOUTH, ANN]
        device.database(PRICES).execute(INSERT, ["allowed now"])
        assert refusal(device.database(SOUTH).execute, INSERT, ["no"]) == "FORBIDDEN_RIGHTS"
    # A renewal for the same databases needs no connection either, and its own rights count.
    renewed = fleet.server.issue_token("phone", "write", databases=[ANN, PRICES, SOUTH])
    with fleet.offline(), fleet.device(token=renewed, offline_writes=True) as device:
        device.database(SOUTH).execute(INSERT, ["allowed too"])
    with fleet.device(token=renewed) as device:
        device.outbox.flush()
    assert added(fleet.server.database(PRICES)) == ["allowed now"]
    assert added(fleet.server.database(SOUTH)) == ["allowed too"]


def test_the_first_open_follows_the_update_and_not_the_text(fleet: Fleet, token: str) -> None:
    fleet.server.update_token("phone", databases=[SOUTH], read_only=[])
    with fleet.device(token=token) as device:
        assert device.databases() == [SOUTH]
        device.database(SOUTH).execute(INSERT, ["mine"])
        # The node's own handle never comes to stand for another database.
        assert refusal(device.execute, INSERT, ["stray"]) == "FORBIDDEN_DATABASE"
    assert added(fleet.server.database(SOUTH)) == ["mine"]


@pytest.mark.parametrize(
    ("read_only", "code"), [([NORTH], "FORBIDDEN_RIGHTS"), ([], "FORBIDDEN_DATABASE")]
)
def test_pending_writes_that_are_no_longer_allowed_are_kept_and_block_no_other(
    fleet: Fleet, phone: Node, read_only: list[str], code: str
) -> None:
    phone.suspend()
    for name, value in [(NORTH, "a"), (NORTH, "b"), (ANN, "c"), (NORTH, "d"), (ANN, "e")]:
        phone.database(name).execute(INSERT, [value])
    fleet.server.update_token("phone", databases=[ANN], read_only=read_only)
    phone.resume()
    phone.outbox.flush()
    assert rejected(phone) == [(NORTH, code)] * 3
    writes = phone.outbox.rejected()
    assert [row.wanted for write in writes for row in write.rows] == [{"v": v} for v in "abd"]
    assert added(fleet.server.database(ANN)) == ["c", "e"]
    assert added(fleet.server.database(NORTH)) == []
    catch_up(phone)
    assert refusal(phone.outbox.apply_again, writes[0].id) == code

    fleet.server.update_token("phone", databases=[ANN, NORTH], read_only=[])
    catch_up(phone)
    phone.outbox.apply_again(writes[0].id)
    phone.outbox.flush()
    assert added(fleet.server.database(NORTH)) == ["a"]


def test_a_write_that_waits_on_the_leader_loses_its_right(fleet: Fleet, token: str) -> None:
    with (
        fleet.device(token=token) as device,
        ThreadPoolExecutor(1) as pool,
        fleet.server.database(ANN).session() as session,
    ):
        session.execute("BEGIN IMMEDIATE")
        device.outbox.add(INSERT, ["from the outbox"])
        direct = pool.submit(refusal, device.execute, INSERT, ["direct"])
        catch_up(device)
        fleet.server.update_token("phone", rights="read")
        session.execute("ROLLBACK")
        device.outbox.flush()
        assert direct.result() == "FORBIDDEN_RIGHTS"
        assert rejected(device) == [(ANN, "FORBIDDEN_RIGHTS")]
        assert added(device) == []
    assert added(fleet.server.database(ANN)) == []


def test_an_exception_to_a_pattern_outlives_its_database(fleet: Fleet, phone: Node) -> None:
    fleet.server.update_token("phone", databases=[ANN, "teams/*"], read_only=[SOUTH, PRICES])
    for name in (SOUTH, PRICES):
        fleet.server.drop_database(name)
        create(fleet.server, name)
    assert access(fleet.server) == ("write", [ANN, "teams/*"], [SOUTH])
    catch_up(phone)
    assert phone.databases() == [NORTH, SOUTH, ANN]
    phone.database(NORTH).execute(INSERT, ["yes"])
    assert refusal(phone.database(SOUTH).execute, INSERT, ["no"]) == "FORBIDDEN_RIGHTS"


def test_a_token_can_lose_everything_and_get_it_back(fleet: Fleet, phone: Node) -> None:
    fleet.server.update_token("phone", databases=[], read_only=[])
    until(lambda: phone.databases() == [])
    fleet.server.update_token("phone", read_only=["teams/*"])
    until(lambda: phone.databases() == [NORTH, SOUTH])


def test_an_invalid_update_changes_nothing(fleet: Fleet, phone: Node) -> None:
    server = fleet.server
    invalid: list[dict[str, Any]] = [
        {},
        {"rights": "admin"},
        {"databases": [""]},
        {"rights": "read", "read_only": [f"d{number}" for number in range(257)]},
        {"read_only": ["x" * 9000]},
    ]
    for arguments in invalid:
        assert refusal(server.update_token, "phone", **arguments) == "CONFIG_INVALID", arguments
    assert refusal(server.update_token, "nobody", "read") == "CONFIG_INVALID"
    assert refusal(server.issue_token, "phone", read_only=[PRICES]) == "CONFIG_INVALID"
    assert refusal(phone.update_token, "phone", databases=["*"]) == "FORBIDDEN_RIGHTS"
    with fleet.offline():
        pass
    assert access(fleet.server) == ("write", [ANN, NORTH], [PRICES])


def test_the_tool_and_the_http_api_update_a_token(tmp_path: Path) -> None:
    def tool(line: str) -> str:
        command = [sys.executable, "-m", "quorumlite", "tokens", "member", *line.split()]
        return check(
            subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        )

    def send(method: str, body: object) -> None:
        url = f"{member.status().http_url}/api/tokens/phone"
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)
        urllib.request.urlopen(request).close()

    with open_member(tmp_path / "member", http="127.0.0.1:0") as member:
        tool("issue phone --rights write --database a --read-only b --read-only c")
        assert access(member) == ("write", ["a"], ["b", "c"])
        assert "phone (write d; read only b, c)" in tool("update phone --database d")
        tool("update phone --rights read --no-read-only")
        assert access(member) == ("read", ["d"], [])

        send("POST", {"rights": "write", "databases": ["a"], "read_only": ["b"]})
        assert access(member) == ("write", ["a"], ["b"])
        send("PATCH", {"read_only": ["c/*"]})
        assert access(member) == ("write", ["a"], ["c/*"])
