"""One user's data on a device: renewing its token, and signing out."""

import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest
import quorumlite
import quorumlite.dbapi2
from conftest import Fleet, RunPython, check, until

INSERT = "INSERT INTO t(v) VALUES (?)"


@pytest.fixture
def tokens(fleet: Fleet) -> dict[str, str]:
    issued = {}
    for user in ("ann", "bob"):
        database = fleet.server.create_database(f"users/{user}")
        database.execute_batch(["CREATE TABLE t(v UNIQUE)", (INSERT, [f"private to {user}"])])
        issued[user] = issue(fleet, user)
    return issued


def issue(fleet: Fleet, user: str) -> str:
    return fleet.server.issue_token(user, rights="write", databases=[f"users/{user}"])


def files_with(text: str, dir: Path) -> list[str]:
    found = []
    for path in dir.rglob("*"):
        # An open node may delete it meanwhile.
        with suppress(FileNotFoundError):
            if path.is_file() and text.encode() in path.read_bytes():
                found.append(path.name)
    return found


def fails_with(code: str, call: object, *arguments: object, **options: object) -> None:
    with pytest.raises(quorumlite.ConfigError) as caught:
        call(*arguments, **options)
    assert caught.value.code == code


def flush_briefly(device: quorumlite.Node) -> None:
    with suppress(quorumlite.TimeoutError):
        device.outbox.flush(timeout=0.1)


def test_signing_out_leaves_nothing_of_the_user(fleet: Fleet, tokens: dict[str, str]) -> None:
    device = fleet.device(token=tokens["ann"], offline_writes=True)
    (fleet.dir / "device" / "main.db.export").write_text("the application's own")
    device.suspend()
    device.execute(INSERT, ["rejected for ann"])
    fleet.server.database("users/ann").execute(INSERT, ["rejected for ann"])
    fails_with("CONFIG_PENDING_WRITES", device.sign_out)
    device.resume()
    device.outbox.flush()
    with fleet.device(token=tokens["ann"]):
        fails_with("CONFIG_IN_USE", device.sign_out)
    fails_with("CONFIG_PENDING_WRITES", device.sign_out)
    device.close()
    fails_with("CONFIG_PENDING_WRITES", quorumlite.sign_out, fleet.dir / "device")
    device = fleet.device(token=tokens["ann"])
    [rejected] = device.outbox.rejected()
    device.outbox.dismiss(rejected.id)
    device.sign_out()

    assert device.closed
    with pytest.raises(quorumlite.ClosedError):
        device.query("SELECT 1")
    left = sorted(path.name for path in (fleet.dir / "device").iterdir())
    assert left == ["main.db.export", "quorumlite.lock"]
    with fleet.device(token=tokens["bob"]) as device:
        assert device.query_value("SELECT v FROM t") == "private to bob"
        assert device.outbox.rejected() == []


@pytest.mark.parametrize("cause", ["new token", "drop", "drop while offline"])
@pytest.mark.parametrize("name", ["teams/1", "teams/*"])
def test_a_device_keeps_no_replica_of_a_database_that_it_has_lost(
    fleet: Fleet, tokens: dict[str, str], name: str, cause: str
) -> None:
    dir = fleet.dir / "device"
    team = fleet.server.create_database("teams/1")
    team.execute_batch(["CREATE TABLE t(v)", (INSERT, ["private to the team"])])
    token = fleet.server.issue_token("ann", rights="write", databases=["users/ann", name])
    with fleet.device(token=token, offline_writes=True) as device:
        assert files_with("private to the team", dir)
        if cause != "drop":
            device.suspend()
            device.database("teams/1").execute(INSERT, ["typed by ann"])
        if cause == "new token":
            device.set_token(issue(fleet, "ann"))
        else:
            fleet.server.drop_database("teams/1")
        device.resume()
        device.outbox.flush()
        until(lambda: device.databases() == ["users/ann"])
        until(lambda: not files_with("private to the team", dir))
        rejected = [write.statements for write in device.outbox.rejected()]
        assert rejected == ([] if cause == "drop" else [((INSERT, ("typed by ann",)),)])
    assert files_with("private to the team", dir) == []


def test_a_device_deletes_the_dropped_databases_of_version_0_4(
    fleet: Fleet, tokens: dict[str, str]
) -> None:
    fleet.device(token=tokens["ann"]).close()
    record = fleet.dir / "device" / "databases" / "dropped" / f"{time.time_ns() // 1000}-0"
    record.mkdir(parents=True)
    (record / "outdated").write_text("private to the team")
    with fleet.offline(), fleet.device(token=tokens["ann"]):
        assert not record.exists()


def test_an_open_connection_stops_reading(fleet: Fleet, tokens: dict[str, str]) -> None:
    device = fleet.device(token=tokens["ann"])
    with closing(quorumlite.dbapi2.connect(device, timeout=0.1)) as connection:
        assert connection.execute("SELECT v FROM t").fetchall() == [("private to ann",)]
        device.sign_out()
        with pytest.raises(sqlite3.Error):
            connection.execute("SELECT v FROM t")


def test_a_directory_that_never_joined_keeps_its_database(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "main.db")) as connection:
        connection.execute("CREATE TABLE only_copy(a)")
    options = {"listen": "127.0.0.1:0", "join": ["127.0.0.1:1"], "secret": "a secret for tests"}
    with pytest.raises(quorumlite.Error):
        quorumlite.open(tmp_path, start_timeout=0.1, timeout=0.1, **options)
    quorumlite.sign_out(tmp_path)
    assert files_with("only_copy", tmp_path) == ["main.db"]


def test_an_outbox_of_version_0_3_is_not_given_to_another_user(
    fleet: Fleet, tokens: dict[str, str]
) -> None:
    with fleet.device(token=tokens["ann"], offline_writes=True) as device:
        device.suspend()
        device.execute(INSERT, ["pending for ann"])
    (fleet.dir / "device" / "quorumlite.token-name").unlink()
    fails_with("CONFIG_TOKEN_NAME", fleet.device, token=tokens["bob"])
    with fleet.device(token=issue(fleet, "ann")) as device:
        device.outbox.flush()


def test_another_name_is_refused_until_signing_out(fleet: Fleet, tokens: dict[str, str]) -> None:
    dir = fleet.dir / "device"
    with fleet.device(token=tokens["ann"], offline_writes=True) as device:
        device.suspend()
        device.execute(INSERT, ["pending for ann"])
        fails_with("CONFIG_TOKEN_NAME", device.set_token, tokens["bob"])
        fails_with("CONFIG_TOKEN_NAME", fleet.device, token=tokens["bob"])
        fails_with("CONFIG_IN_USE", quorumlite.sign_out, dir)
    fails_with("CONFIG_TOKEN_NAME", fleet.device, token=tokens["bob"])
    fails_with("CONFIG_PENDING_WRITES", quorumlite.sign_out, dir)
    assert files_with("pending for ann", dir)
    quorumlite.sign_out(dir, discard_pending=True)
    quorumlite.sign_out(dir)
    quorumlite.sign_out(fleet.dir / "never used")
    fleet.device(token=tokens["bob"]).close()
    assert files_with("for ann", dir) == files_with("to ann", dir) == []


def test_the_secret_does_not_take_over_the_writes_of_a_token(
    fleet: Fleet, tokens: dict[str, str]
) -> None:
    with fleet.device(token=tokens["ann"], offline_writes=True) as device:
        device.suspend()
        device.execute(INSERT, ["pending for ann"])
    fails_with("CONFIG_TOKEN_NAME", fleet.device)
    with fleet.device(token=tokens["ann"]) as device:
        device.outbox.flush()
        assert not device.outbox.rejected()


def test_opening_finishes_an_interrupted_sign_out(fleet: Fleet, tokens: dict[str, str]) -> None:
    fleet.device(token=tokens["ann"]).close()
    (fleet.dir / "device" / "quorumlite.signing-out").touch()
    (fleet.dir / "device" / "node").unlink()
    fleet.device(token=tokens["bob"]).close()
    assert files_with("to ann", fleet.dir / "device") == []


def test_a_token_that_never_worked_does_not_claim_the_directory(
    fleet: Fleet, tokens: dict[str, str]
) -> None:
    fleet.server.revoke_token("ann")
    with pytest.raises(quorumlite.ForbiddenError):
        fleet.device(token=tokens["ann"])
    fleet.device(token=tokens["bob"]).close()


def test_only_a_device_can_sign_out(fleet: Fleet, tokens: dict[str, str]) -> None:
    fails_with("CONFIG_INVALID", fleet.server.sign_out)
    with fleet.offline():
        fails_with("CONFIG_INVALID", fleet.device, "server", token=tokens["ann"])
        fails_with("CONFIG_INVALID", quorumlite.sign_out, fleet.dir / "server")
    assert fleet.server.database("users/ann").query_value("SELECT count(*) FROM t") == 1


@pytest.mark.parametrize("given_to", ["set_token", "open"])
def test_a_renewed_token_needs_no_restart(
    fleet: Fleet, tokens: dict[str, str], given_to: str
) -> None:
    with fleet.device(token=tokens["ann"], offline_writes=True) as device:
        renewed = issue(fleet, "ann")
        until(lambda: not device.status().connected)
        device.execute(INSERT, ["waits for the token"])
        with pytest.raises(quorumlite.ForbiddenError, match="keeps its pending writes"):
            until(lambda: flush_briefly(device))
        if given_to == "set_token":
            device.set_token(renewed)
        else:
            fleet.device(token=renewed).close()
        # A connection pool may still have the old one.
        fleet.device(token=tokens["ann"]).close()
        device.outbox.flush()
    assert fleet.server.database("users/ann").query_value("SELECT count(*) FROM t") == 2


def test_a_process_takes_over_with_the_token_that_it_has_set(
    fleet: Fleet, tokens: dict[str, str], run_python: RunPython
) -> None:
    script = """
        import pathlib, sys, quorumlite
        with quorumlite.open(sys.argv[1], offline_writes=True) as node:
            node.set_token(sys.argv[2])
            pathlib.Path(sys.argv[1], "renewed").touch()
            while not node.is_owner:
                node.outbox.pending()
            node.execute("INSERT INTO t VALUES ('after the takeover')")
            node.outbox.flush()
    """
    dir = fleet.dir / "device"
    with ThreadPoolExecutor() as pool:
        with fleet.device(token=tokens["ann"]):
            client = pool.submit(run_python, script, dir, issue(fleet, "ann"))
            until((dir / "renewed").exists)
        check(client.result())
    assert fleet.server.database("users/ann").query_value("SELECT count(*) FROM t") == 2
