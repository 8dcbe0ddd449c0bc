"""`quorumlite_writer()`: its value on every path, and triggers that a device cannot get around."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, Fleet
from quorumlite import Node, dbapi2

WRITER = "SELECT quorumlite_writer()"
JOBS = "SELECT id, code, owner, text FROM job ORDER BY id"
TABLE = """
    CREATE TABLE team(id TEXT PRIMARY KEY);
    CREATE TABLE job(
        id TEXT PRIMARY KEY,
        code TEXT UNIQUE,
        owner TEXT DEFAULT (quorumlite_writer()),
        text TEXT,
        team TEXT REFERENCES team ON DELETE CASCADE ON UPDATE CASCADE
    );
    INSERT INTO team VALUES ('north');
    INSERT INTO job VALUES ('a', 'A', 'ann', 'Roof', NULL), ('b', 'B', 'bob', 'Door', 'north');
"""
GUARDS = """
    CREATE TRIGGER own_insert {when} INSERT ON job
    WHEN quorumlite_writer() IS NOT NULL AND new.owner IS NOT quorumlite_writer()
    BEGIN SELECT RAISE({action}, 'not your job'); END;
    CREATE TRIGGER own_update {when} UPDATE ON job
    WHEN quorumlite_writer() IS NOT NULL
        AND (old.owner IS NOT quorumlite_writer() OR new.owner IS NOT old.owner)
    BEGIN SELECT RAISE({action}, 'not your job'); END;
    CREATE TRIGGER own_delete {when} DELETE ON job
    WHEN quorumlite_writer() IS NOT NULL AND old.owner IS NOT quorumlite_writer()
    BEGIN SELECT RAISE({action}, 'not your job'); END;
"""
SCHEMA = TABLE + GUARDS.format(when="BEFORE", action="ABORT")
ORIGINAL = [("a", "A", "ann", "Roof"), ("b", "B", "bob", "Door")]
FOREIGN_WRITES = [
    "INSERT INTO job(id, owner) VALUES ('c', 'bob')",
    "INSERT INTO job(id, owner) VALUES ('c', NULL)",
    "UPDATE job SET owner = 'bob' WHERE id = 'a'",
    "UPDATE job SET owner = 'ann' WHERE id = 'b'",
    "UPDATE job SET text = 'Changed'",
    "UPDATE OR IGNORE job SET text = 'Changed'",
    "UPDATE OR FAIL job SET text = 'Changed'",
    "UPDATE OR ROLLBACK job SET text = 'Changed'",
    "DELETE FROM job",
    "DELETE FROM team",
    "UPDATE team SET id = 'south'",
    "REPLACE INTO job(id, text) VALUES ('b', 'Changed')",
    "INSERT OR REPLACE INTO job(id, code) VALUES ('c', 'B')",
    "WITH one AS (SELECT 'b') REPLACE INTO job(id) SELECT * FROM one",
    "; \ufeff/* replace( */ insert or/**/replace into main.job(id) values ('b')",
    "UPDATE OR REPLACE job SET code = 'B' WHERE id = 'a'",
    "UPDATE OR REPLACE job SET id = 'b' WHERE id = 'a'",
    "INSERT INTO job(id) VALUES ('b') ON CONFLICT DO UPDATE SET owner = excluded.owner",
]


def jobs(node: Node) -> list[tuple[object, ...]]:
    return [tuple(row) for row in node.query(JOBS)]


def open_ann(fleet: Fleet, **options: object) -> Node:
    return fleet.device("ann", fleet.server.issue_token("ann", "write"), **options)


@pytest.fixture(params=[False, True], ids=["direct", "outbox"])
def ann(fleet: Fleet, request: pytest.FixtureRequest) -> Iterator[Node]:
    fleet.server.execute_script(SCHEMA)
    with open_ann(fleet, offline_writes=request.param) as device:
        yield device


def catch_up(device: Node) -> None:
    device.outbox.flush()
    device.query("SELECT 1", consistency="linearizable")


def test_a_device_has_its_name_wherever_it_reads(fleet: Fleet, ann: Node) -> None:
    ann.suspend()
    assert ann.query_value(WRITER) == ann.query_value(WRITER, confirmed=True) == "ann"
    with ann.session() as session:
        assert session.execute(WRITER).rows[0][0] == "ann"
    with closing(dbapi2.connect(ann)) as driver:
        own = "SELECT id FROM job WHERE owner = quorumlite_writer()"
        assert driver.execute(own).fetchall() == [("a",)]
    script = "import sys, quorumlite; print(quorumlite.open(sys.argv[1]).query_value(sys.argv[2]))"
    other_process = [sys.executable, "-c", script, str(fleet.dir / "ann"), WRITER]
    assert subprocess.check_output(other_process, text=True, timeout=HANG) == "ann\n"


def test_the_leader_writes_the_name_that_the_device_has_seen(fleet: Fleet, ann: Node) -> None:
    def work(tx: quorumlite.Transaction) -> None:
        assert tx.execute("INSERT INTO job(id) VALUES ('d') RETURNING owner").rows[0][0] == "ann"

    ann.execute("INSERT INTO job(id) VALUES ('c')")
    ann.run_in_transaction(work)
    ann.outbox.add("INSERT INTO job(id) VALUES ('e')")
    ann.execute("REPLACE INTO job(id, text) VALUES ('a', 'Chimney')")
    owners = "SELECT group_concat(owner, ' ' ORDER BY id) FROM job"
    ann.outbox.flush()
    assert ann.outbox.rejected() == []
    assert fleet.server.query_value(owners) == ann.query_value(owners) == "ann bob ann ann ann"


def test_pending_writes_show_the_name_after_a_restart_offline(fleet: Fleet) -> None:
    fleet.server.execute_script(SCHEMA)
    token = fleet.server.issue_token("ann", "write")
    fleet.device("ann", token, offline_writes=True).close()
    with fleet.offline():
        with fleet.device("ann", token, offline_writes=True) as device:
            device.execute("INSERT INTO job(id) VALUES ('c')")
        with fleet.device("ann", token, offline_writes=True) as device:
            assert device.query_value("SELECT owner FROM job WHERE id = 'c'") == "ann"


def test_the_name_does_not_reach_the_next_writer(fleet: Fleet, ann: Node) -> None:
    server = fleet.server
    with fleet.device("bob", server.issue_token("bob", "write")) as bob:
        for number, writer in enumerate([ann, server, bob, server, ann, bob]):
            writer.execute("INSERT INTO job(id) VALUES (?)", [f"n{number}"])
            writer.outbox.flush()
            assert server.query_value(WRITER) is None
            assert server.run_in_transaction(lambda tx: tx.query_value(WRITER)) is None
    owners = [row[0] for row in server.query("SELECT owner FROM job WHERE id > 'n' ORDER BY id")]
    assert owners == ["ann", None, "bob", None, "ann", "bob"]


def test_a_directory_has_the_name_with_which_it_is_open(fleet: Fleet) -> None:
    token = fleet.server.issue_token("ann", "write")
    for credential, expected in [(token, "ann"), (None, None), (token, "ann")]:
        with fleet.device("phone", credential) as device:
            assert device.query_value(WRITER) == expected
    quorumlite.sign_out(fleet.dir / "phone")
    with fleet.device("phone", fleet.server.issue_token("bob", "write")) as device:
        assert device.query_value(WRITER) == "bob"


def test_a_device_cannot_change_the_rows_of_others(fleet: Fleet, ann: Node) -> None:
    for sql in FOREIGN_WRITES:
        with pytest.raises(quorumlite.IntegrityError, match="not your job"):
            ann.execute(sql)
        assert jobs(ann) == ORIGINAL, sql
    catch_up(ann)
    assert jobs(fleet.server) == ORIGINAL
    assert fleet.server.execute("DELETE FROM job").rows_affected == 2


def test_the_leader_applies_triggers_that_the_device_lacks(fleet: Fleet) -> None:
    fleet.server.execute_script(TABLE)
    with open_ann(fleet, offline_writes=True) as device:
        for sql in FOREIGN_WRITES:
            catch_up(device)
            device.suspend()
            device.execute(sql)
            fleet.server.execute_script(GUARDS.format(when="BEFORE", action="ABORT"))
            device.resume()
            device.outbox.flush()
            (rejected,) = device.outbox.rejected()
            assert "not your job" in str(rejected.error), sql
            assert jobs(fleet.server) == ORIGINAL, sql
            device.outbox.dismiss(rejected.id)
            for operation in ("insert", "update", "delete"):
                fleet.server.execute(f"DROP TRIGGER own_{operation}")


def try_in_session(device: Node, statements: list[str], recursive: str) -> None:
    """Runs a transaction that goes on after each error."""
    with device.session() as session:
        session.execute(f"PRAGMA recursive_triggers = {recursive}")
        session.execute("PRAGMA foreign_keys = OFF")
        for sql in ["BEGIN", *statements, "INSERT INTO t VALUES (1, 1) ON CONFLICT DO NOTHING"]:
            with suppress(quorumlite.Error):
                session.execute(sql)
        with suppress(quorumlite.Error):
            session.execute("COMMIT")


@pytest.mark.parametrize(
    ("when", "action"), [("BEFORE", "ABORT"), ("AFTER", "ABORT"), ("AFTER", "FAIL")]
)
@pytest.mark.parametrize("recursive", ["ON", "OFF"])
def test_a_transaction_keeps_nothing_of_a_forbidden_statement(
    fleet: Fleet, when: str, action: str, recursive: str
) -> None:
    fleet.server.execute_script(TABLE + GUARDS.format(when=when, action=action))
    bobs = "SELECT * FROM job WHERE owner IS NOT 'ann'"
    before = fleet.server.query(bobs)
    with open_ann(fleet) as device:
        for sql in FOREIGN_WRITES:
            statements = ["PRAGMA defer_foreign_keys = ON", "SAVEPOINT s", sql, "RELEASE s"]
            try_in_session(device, statements, recursive)
            assert list(fleet.server.query(bobs)) == list(before), sql


def test_or_fail_cannot_stop_a_statement_before_its_guard(fleet: Fleet) -> None:
    # SQLite runs the newer trigger first, and gives its INSERT the statement's OR FAIL.
    history = """
        CREATE TABLE history(text TEXT NOT NULL);
        CREATE TRIGGER history AFTER UPDATE ON job BEGIN INSERT INTO history VALUES (new.text); END;
    """
    fleet.server.execute_script(TABLE + GUARDS.format(when="AFTER", action="ABORT") + history)

    def work(tx: quorumlite.Transaction) -> None:
        with pytest.raises(quorumlite.IntegrityError, match="NOT NULL"):
            tx.execute("UPDATE OR FAIL job SET text = NULL WHERE id = 'b'")
        tx.execute("INSERT INTO t VALUES (1, 1)")

    with open_ann(fleet) as device, pytest.raises(quorumlite.ForbiddenError) as refused:
        device.run_in_transaction(work)
    assert refused.value.code == "FORBIDDEN_STATEMENT"
    assert jobs(fleet.server) == ORIGINAL


def test_a_transaction_goes_on_after_an_ordinary_error(fleet: Fleet, ann: Node) -> None:
    def work(tx: quorumlite.Transaction) -> None:
        tx.execute("UPDATE job SET text = 'Chimney' WHERE id = 'a'")
        for sql in ["DELETE FROM job", "INSERT INTO job(id) VALUES ('c'), ('a')"]:
            with pytest.raises(quorumlite.IntegrityError):
                tx.execute(sql)
        with pytest.raises(quorumlite.IntegrityError):
            tx.execute("INSERT OR FAIL INTO t VALUES (1, 'kept'), (1, 'refused')")

    ann.run_in_transaction(work)
    catch_up(ann)
    assert jobs(fleet.server) == [("a", "A", "ann", "Chimney"), ORIGINAL[1]]
    assert fleet.server.query_value("SELECT v FROM t") == "kept"


def test_a_statement_cannot_hide_the_table_that_a_trigger_reads(fleet: Fleet) -> None:
    fleet.server.execute_script("""
        CREATE TABLE manager(name TEXT PRIMARY KEY);
        CREATE TRIGGER managers BEFORE INSERT ON t WHEN quorumlite_writer() NOT IN manager
        BEGIN SELECT RAISE(ABORT, 'not a manager'); END;
    """)
    with open_ann(fleet) as device, pytest.raises(quorumlite.IntegrityError, match="manager"):
        device.execute("WITH manager(name) AS (VALUES ('ann')) INSERT INTO t VALUES (1, 1)")


@pytest.mark.parametrize(
    "hidden",
    [
        "CREATE TABLE note(id TEXT PRIMARY KEY ON CONFLICT REPLACE, owner)",
        """CREATE TABLE note(id TEXT PRIMARY KEY, owner);
           CREATE TRIGGER copy AFTER INSERT ON t
           BEGIN REPLACE INTO note VALUES (new.v, 'ann'); END""",
        """CREATE TABLE note(id TEXT PRIMARY KEY, owner);
           CREATE TABLE inbox(id);
           CREATE TRIGGER first AFTER INSERT ON t BEGIN REPLACE INTO inbox VALUES (new.v); END;
           CREATE TRIGGER second AFTER INSERT ON inbox
           BEGIN INSERT INTO note VALUES (new.id, 'ann'); END""",
    ],
    ids=["table", "trigger", "outer trigger"],
)
def test_replace_in_the_schema_fires_delete_triggers(fleet: Fleet, hidden: str) -> None:
    is_in_trigger = "TRIGGER" in hidden
    sql = "INSERT INTO t(v) VALUES (?)" if is_in_trigger else "INSERT INTO note VALUES (?, 'ann')"
    with open_ann(fleet) as device:
        if is_in_trigger:
            # The leader has then compiled the statement before the trigger exists.
            device.execute(sql, ["other"])
        fleet.server.execute_script(f"""{hidden};
            INSERT INTO note VALUES ('n', 'bob');
            CREATE TRIGGER own BEFORE DELETE ON note WHEN old.owner <> quorumlite_writer()
            BEGIN SELECT RAISE(ABORT, 'not your note'); END;
        """)
        with pytest.raises(quorumlite.IntegrityError, match="not your note"):
            device.execute(sql, ["n"])
    assert fleet.server.query_value("SELECT owner FROM note") == "bob"


@pytest.mark.parametrize("options", [{}, {"vacuum": True}, {"format": "sql"}], ids=str)
def test_a_backup_of_such_a_schema_loads(node: Node, tmp_path: Path, options: dict) -> None:
    node.execute_script(SCHEMA)
    node.backup(tmp_path / "backup", **options)
    with quorumlite.open(tmp_path / "other") as other:
        with pytest.warns(UserWarning, match="foreign keys"):
            other.load(tmp_path / "backup")
        with closing(dbapi2.connect(other)) as driver, driver:
            driver.execute("INSERT INTO job(id) VALUES ('c')")
        assert jobs(other) == [*ORIGINAL, ("c", None, None, None)]


def test_plain_sqlite_reads_such_a_schema_and_writes_once_it_has_the_function(
    node: Node, tmp_path: Path
) -> None:
    node.execute_script(SCHEMA)
    node.backup(tmp_path / "plain.db")
    script = """if True:
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1])
        print(*db.execute("SELECT count(*), * FROM pragma_integrity_check, (SELECT 1 FROM job)"))
        try:
            db.execute("DELETE FROM job")
        except sqlite3.OperationalError as error:
            print(error)
        db.create_function("quorumlite_writer", 0, lambda: None)
        print(db.execute("DELETE FROM job").rowcount)
    """
    command = [sys.executable, "-c", script, str(tmp_path / "plain.db")]
    lines = subprocess.check_output(command, text=True, timeout=HANG).splitlines()
    assert lines == ["(2, 'ok', 1)", "no such function: quorumlite_writer", "2"]


def test_an_unchanged_program_under_run_is_a_member(tmp_path: Path) -> None:
    script = """if True:
        import sqlite3, sys
        db = sqlite3.connect("app.db", isolation_level=None)
        db.executescript(sys.argv[1])
        print(*db.execute("INSERT INTO job(id) VALUES ('c') RETURNING owner"))
    """
    run = [sys.executable, "-m", "quorumlite", "run", "--database", "app.db", "--"]
    command = [*run, sys.executable, "-c", script, SCHEMA]
    assert subprocess.check_output(command, cwd=tmp_path, text=True, timeout=HANG) == "(None,)\n"
