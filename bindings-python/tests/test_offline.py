"""What a dial-out replica does without its cluster."""

import contextlib

import pytest
import quorumlite
from conftest import Fleet, RunPython, check
from quorumlite import dbapi2

SCHEMA = [
    "CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)",
    "CREATE INDEX IF NOT EXISTS by_v ON t(v)",
    "CREATE VIEW IF NOT EXISTS all_v AS SELECT v FROM t",
    "CREATE VIRTUAL TABLE IF NOT EXISTS words USING fts5(v)",
    "CREATE TRIGGER IF NOT EXISTS copy AFTER INSERT ON t BEGIN INSERT INTO words VALUES (1); END",
]
MIGRATIONS = [quorumlite.Migration(1, "first", "INSERT INTO t(v) VALUES (7)")]
NEWER = [*MIGRATIONS, quorumlite.Migration(2, "second", "CREATE TABLE u(a)")]


@pytest.fixture(params=["secret", "read"])
def token(request: pytest.FixtureRequest, fleet: Fleet) -> str | None:
    """The credential of a device that has the schema and one row."""
    fleet.server.execute_batch(SCHEMA)
    fleet.server.migrate(MIGRATIONS)
    token = fleet.server.issue_token("phone", rights="read") if request.param == "read" else None
    fleet.device(token=token).close()
    return token


def start_application(node: quorumlite.Node) -> None:
    assert list(node.migrate(MIGRATIONS).present) == [1]
    for statement in SCHEMA:
        node.execute(statement)
    node.execute_script(";".join(SCHEMA))
    node.execute_script("SELECT 1")
    assert node.query("SELECT v FROM t")[0][0] == 7
    assert node.run_in_transaction(lambda tx: tx.query("SELECT v FROM t"))[0][0] == 7
    with node.watch("SELECT v FROM t") as watch:
        assert next(watch)[0][0] == 7
    with node.session() as session:
        for sql in (*SCHEMA, "BEGIN", "SELECT v FROM t", "COMMIT"):
            session.execute(sql)
    with contextlib.closing(dbapi2.connect(node)) as connection:
        connection.execute("PRAGMA foreign_keys = ON")
        connection.execute("PRAGMA user_version")
        connection.executescript(";".join(SCHEMA))
        for begin in ("SELECT 1", "BEGIN"):
            connection.execute(begin)
            connection.execute(SCHEMA[0])
            assert connection.execute("SELECT v FROM t").fetchall() == [(7,)]
            connection.commit()


def test_an_application_starts_and_reads(fleet: Fleet, token: str | None) -> None:
    with fleet.device(token=token) as device:
        device.wait_for_leader()
        start_application(device)
        device.suspend()
        start_application(device)
    with fleet.offline(), fleet.device(token=token) as device:
        start_application(device)


def test_migrations_come_from_the_cluster(fleet: Fleet, token: str | None) -> None:
    if token:
        with fleet.device(token=token) as device, pytest.raises(quorumlite.ForbiddenError):
            device.migrate(NEWER)
    fleet.server.migrate(NEWER)
    with fleet.device(token=token) as device:
        assert list(device.migrate(NEWER).present) == [1, 2]


def test_calls_that_need_the_cluster_point_to_the_outbox(
    fleet: Fleet, capfd: pytest.CaptureFixture[str]
) -> None:
    fleet.device().close()
    options = {name: value for name, value in fleet.options().items() if name != "timeout"}
    with fleet.offline(), fleet.device() as device:
        for call in (
            lambda: device.execute("DELETE FROM t"),
            lambda: device.execute("CREATE TABLE IF NOT EXISTS missing(a)"),
            lambda: device.execute_batch([SCHEMA[0], "DELETE FROM t"]),
            lambda: device.run_in_transaction(lambda tx: tx.execute("DELETE FROM t")),
            lambda: device.query("SELECT 1", consistency="acknowledged"),
            lambda: device.migrate(MIGRATIONS),
        ):
            with pytest.raises(quorumlite.UnavailableError, match="outbox") as caught:
                call()
            assert caught.value.code == "OFFLINE"
        connection = dbapi2.connect(fleet.dir / "device", node_timeout=0.5, **options)
        with contextlib.closing(connection), pytest.raises(dbapi2.OperationalError):
            connection.execute("DELETE FROM t")
        assert "outbox" in capfd.readouterr().err


def test_another_process_reads(fleet: Fleet, run_python: RunPython) -> None:
    script = """
        import sys
        from quorumlite import dbapi2
        connection = dbapi2.connect(sys.argv[1])
        connection.execute(sys.argv[2])
        print(connection.execute("SELECT count(*) FROM t").fetchall())
        connection.close()
    """
    with fleet.device(), fleet.offline():
        assert check(run_python(script, fleet.dir / "device", SCHEMA[0])) == "[(0,)]\n"
