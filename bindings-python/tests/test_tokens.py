"""Devices with tokens. The Rust tests cover hostile ones, and rotations of the secret."""

import base64
import json
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import check, find_free_port, until
from quorumlite import Backups, Node, Restore, dbapi2

SECRET = "the secret of the members"
INSERT = "INSERT INTO t VALUES (1)"


def open_member(path: Path, **options: Any) -> Node:
    return quorumlite.open(path, listen=f"127.0.0.1:{find_free_port()}", secret=SECRET, **options)


def dial(member: Node, token: str) -> dict[str, Any]:
    return {"role": "learner", "join": [member.status().address], "token": token}


def refusal(call: Any, *arguments: Any, **options: Any) -> str:
    with pytest.raises(quorumlite.Error) as caught:
        call(*arguments, **options)
    return caught.value.code


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Node]:
    with open_member(tmp_path / "member") as node:
        node.execute("CREATE TABLE t(a)")
        yield node


@pytest.fixture
def device(member: Node, tmp_path: Path) -> Iterator[Node]:
    with quorumlite.open(
        tmp_path / "till", **dial(member, member.issue_token("till", "write"))
    ) as node:
        yield node


def test_a_device_changes_rows_and_nothing_else(member: Node, device: Node) -> None:
    member.execute("CREATE VIRTUAL TABLE words USING fts5(a)")
    member.execute("CREATE VIRTUAL TABLE boxes USING rtree(id, x, y)")
    member.execute("CREATE VIRTUAL TABLE older USING fts4(a)")
    member.execute("CREATE VIRTUAL TABLE vectors USING vec0(a float[1])")
    # After this, the virtual tables connect during the device's statements.
    member.execute("VACUUM")
    device.execute("INSERT INTO boxes VALUES (1, 2, 3)")
    for table in ("words", "older", "vectors"):
        device.execute(f"INSERT INTO {table}(a) VALUES ('[1]')")
    device.run_in_transaction(lambda tx: tx.execute(INSERT))
    for call, *arguments in [
        (device.execute, "DROP TABLE t"),
        (device.execute, "VACUUM"),
        (device.run_in_transaction, lambda tx: tx.execute("DROP TABLE t")),
        (device.create_feed, "f"),
        (device.lock, "l"),
        (device.issue_token, "own"),
        (device.revoke_token, "till"),
        (device.remove_member, member.status().node_id),
    ]:
        assert refusal(call, *arguments) == "FORBIDDEN_RIGHTS", call
    for level in ("acknowledged", "linearizable"):
        assert len(device.query("SELECT * FROM t", consistency=level)) == 1
    assert device.content_hash().hash == member.content_hash().hash


def test_an_open_transaction_blocks_no_member(member: Node, tmp_path: Path) -> None:
    options = dial(member, member.issue_token("till", "write"))
    with quorumlite.open(tmp_path / "till", **options) as till, till.session() as session:
        session.execute("BEGIN IMMEDIATE")
        session.execute(INSERT)
        member.execute("CREATE TABLE other(a)")
        session.execute("COMMIT")
        with closing(dbapi2.connect(till)) as connection:
            assert len(connection.execute("SELECT * FROM t").fetchall()) == 1
            with pytest.raises(dbapi2.OperationalError):
                connection.execute(INSERT)
    assert len(member.query("SELECT * FROM t")) == 1


def test_a_keyed_transaction_runs_once(member: Node, device: Node) -> None:
    runs = []

    def work(tx: quorumlite.Transaction) -> None:
        runs.append(tx.execute(INSERT))

    device.run_in_transaction(work, key="k")
    assert refusal(device.run_in_transaction, work, key="k") == "ALREADY_COMMITTED"
    assert len(runs) == len(member.query("SELECT * FROM t")) == 1


@pytest.mark.parametrize(
    "end", ["revoked", "replaced", pytest.param("expired", marks=pytest.mark.slow)]
)
def test_the_end_of_a_token_disconnects_its_device(member: Node, tmp_path: Path, end: str) -> None:
    lifetime = timedelta(seconds=4) if end == "expired" else None
    options = dial(member, member.issue_token("till", "write", lifetime))
    with quorumlite.open(tmp_path / "till", **options) as device:
        device.execute(INSERT)
        if end == "revoked":
            # The write lock must not delay a revocation.
            with member.session() as session:
                session.execute("BEGIN IMMEDIATE")
                member.revoke_token("till")
        elif end == "replaced":
            member.issue_token("till")
        until(lambda: end in str(device.status().not_serving))
        assert not device.status().connected
        member.execute(INSERT)
        assert refusal(device.execute, INSERT) == "FORBIDDEN_TOKEN"
    with quorumlite.open(tmp_path / "till", **options) as device:
        assert len(device.query("SELECT * FROM t")) == 1
    with quorumlite.open(tmp_path / "till", **dial(member, member.issue_token("till"))) as device:
        until(lambda: len(device.query("SELECT * FROM t")) == 2)


def test_no_credential_reaches_a_device(tmp_path: Path) -> None:
    signing, key, password = (
        "c2lnbmluZyBzZWNyZXQgb2YgdGhlIHdlYmhvb2tz",
        "5a" * 32,
        "an HTTP password",
    )
    users = tmp_path / "users.json"
    users.write_text(json.dumps([{"username": "u", "password": password, "perms": ["all"]}]))
    with open_member(
        tmp_path / "member",
        accepted_secrets=["an accepted secret"],
        credentials={"shop": f"whsec_{signing}"},
        backups=Backups(str(tmp_path / "store"), key=key),
        http="127.0.0.1:0",
        http_users=users,
    ) as member:
        tokens = [member.issue_token("till")]
        with quorumlite.open(tmp_path / "till", **dial(member, tokens[0])) as device:
            member.create_feed(
                "f", webhook=quorumlite.Webhook("http://127.0.0.1:1/visible", "shop")
            )
            tokens.append(member.issue_token("peer", "write"))
            device.query("SELECT 1", consistency="linearizable")
            seen = repr([device.status(), device.feeds(), device.tokens()]).encode()
    # A replica with the secret, or a backup, has the member's log and database.
    files = [file for name in ("till", "member") for file in (tmp_path / name).rglob("*")]
    stored = b"".join(file.read_bytes() for file in files if file.is_file())
    assert b"/visible" in stored
    contents = [base64.urlsafe_b64decode(token[5:] + "==") for token in tokens]
    secrets = [
        text.encode() for text in (SECRET, "an accepted secret", signing, key, password, *tokens)
    ]
    secrets += [content.partition(b"\x12\x20")[2][:32] for content in contents]
    for secret in [*secrets, base64.b64decode(signing)]:
        assert secret not in b"".join([seen, stored]), secret
    assert SECRET.encode() not in contents[0]


def test_a_load_keeps_tokens_and_a_restore_revokes_them(tmp_path: Path) -> None:
    store = str(tmp_path / "store")
    with open_member(tmp_path / "member", backups=Backups(store)) as member:
        member.issue_token("revoked")
        member.backup(tmp_path / "copy.db")
        member.revoke_token("revoked")
        member.issue_token("kept")
        member.load(tmp_path / "copy.db")
        assert [token.name for token in member.tokens()] == ["kept"]
        index = member.execute("CREATE TABLE t(a)").index
        until(lambda: (member.status().backup_index or 0) >= index)
    with open_member(tmp_path / "restored", restore=Restore(store)) as restored:
        assert (len(restored.query("SELECT * FROM t")), restored.tokens()) == (0, [])


def test_invalid_arguments(member: Node, node: Node, tmp_path: Path) -> None:
    token = member.issue_token("till")
    for arguments in [
        ("",),
        ("..",),
        (token,),
        ("a", "admin"),
        *[("a", "read", s) for s in (0, -1, 1e10, float("nan"))],
    ]:
        assert refusal(member.issue_token, *arguments) == "CONFIG_INVALID", arguments
    assert refusal(node.issue_token, "standalone") == "CONFIG_INVALID"
    for wrong in [
        {"token": token[:-3]},
        {"token": ""},
        {"secret": "a secret for tests"},
        {"listen": "127.0.0.1:0"},
        {"role": "voter"},
    ]:
        assert (
            refusal(quorumlite.open, tmp_path / "till", **dial(member, token) | wrong)
            == "CONFIG_INVALID"
        )


def test_the_command_line(member: Node, tmp_path: Path) -> None:
    def run(line: str) -> str:
        command = [sys.executable, "-m", "quorumlite", *line.split()]
        return check(
            subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        )

    (tmp_path / "token").write_text(run("tokens member issue till --rights write --expires 600"))
    [listed] = json.loads(run("tokens --json member"))
    assert (listed["name"], listed["expires_at_ms"] - listed["issued_at_ms"]) == ("till", 600_000)
    (tmp_path / "till").mkdir()
    options = f"--role learner --join {member.status().address} --token-file token"
    assert run(f"shell till {options} .tables").split() == ["t"]
    assert run("tokens member revoke till") == ""


@pytest.mark.parametrize("reads_first", [False, True])
def test_the_transactions_of_one_device_do_not_conflict(
    member: Node, tmp_path: Path, reads_first: bool
) -> None:
    member.execute("CREATE TABLE price AS SELECT 5 AS cents")
    options = dial(member, member.issue_token("till", "write"))

    def sell(_: int) -> int:
        with till.session() as session:
            if reads_first:
                session.execute("BEGIN")
                assert session.execute("SELECT cents FROM price").rows == [(5,)]
            result = session.execute(INSERT)
            if reads_first:
                session.execute("COMMIT")
            return result.last_insert_rowid

    with quorumlite.open(tmp_path / "till", **options) as till, ThreadPoolExecutor(4) as pool:
        assert sorted(pool.map(sell, range(24))) == list(range(1, 25))


def can_write(device: Node) -> bool:
    try:
        return device.execute(INSERT).confirmed
    except quorumlite.Error:
        return False


def test_a_new_or_missing_token_is_not_ignored(member: Node, device: Node, tmp_path: Path) -> None:
    options = dial(member, member.issue_token("till", "write"))
    quorumlite.open(tmp_path / "till", **options).close()
    # The running node has got the new token.
    until(lambda: can_write(device))
    device.close()
    without = options | {"token": None}
    assert refusal(quorumlite.open, tmp_path / "till", **without) == "CONFIG_INVALID"
    with quorumlite.open(tmp_path / "till", **options) as renewed:
        renewed.execute(INSERT)
