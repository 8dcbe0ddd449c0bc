"""A device with several databases attaches one to another, and has no `main` beyond its token."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import quorumlite
import quorumlite.dbapi2
from conftest import Fleet, RunPython, check, until

JOBS = "team/jobs"
PRICES = "team/prices"
TOTALS = "SELECT id, cents FROM job JOIN list.price ON name = item ORDER BY id"


@pytest.fixture
def token(fleet: Fleet) -> str:
    fleet.server.create_database(JOBS).execute_script("""
        CREATE TABLE job(id TEXT PRIMARY KEY, item TEXT, paid INTEGER);
        INSERT INTO job VALUES ('a', 'valve', NULL), ('b', 'pump', NULL);
    """)
    fleet.server.create_database(PRICES).execute_script("""
        CREATE TABLE price(name TEXT PRIMARY KEY, cents INTEGER);
        INSERT INTO price VALUES ('valve', 5);
        CREATE TABLE lookup(id INTEGER PRIMARY KEY, name TEXT);
        CREATE TABLE quorumlite_append_only AS SELECT 'lookup' AS name;
    """)
    return fleet.server.issue_token("phone", rights="write", databases=["team/*"])


@pytest.fixture
def phone(fleet: Fleet, token: str) -> Iterator[quorumlite.Node]:
    """A device that is offline, with a pending price."""
    with fleet.device(token=token, offline_writes=True) as device:
        device.suspend()
        device.database(PRICES).execute("INSERT INTO price VALUES ('pump', 70)")
        yield device


def file_of(node: quorumlite.Node, name: str) -> str:
    return str(node.database(name).query_value("SELECT file FROM pragma_database_list"))


@pytest.fixture
def session(phone: quorumlite.Node) -> Iterator[quorumlite.Session]:
    with phone.database(JOBS).session() as session:
        session.execute("ATTACH ? AS list", [file_of(phone, PRICES)])
        yield session


def rows(session: quorumlite.Session, sql: str) -> list[tuple[object, ...]]:
    return [tuple(row) for row in session.execute(sql).rows]


def test_a_session_joins_the_pending_writes_of_both_databases(
    phone: quorumlite.Node, session: quorumlite.Session
) -> None:
    assert rows(session, TOTALS) == [("a", 5), ("b", 70)]
    phone.database(PRICES).execute("UPDATE price SET cents = 6 WHERE name = 'valve'")
    session.execute("INSERT INTO job VALUES ('c', 'pump', NULL)")
    totals = [("a", 6), ("b", 70), ("c", 70)]
    assert rows(session, TOTALS) == totals
    # This is no query, which would make a connection that can write ask for the lock.
    session.execute(f"CREATE TEMP TABLE total AS {TOTALS}")
    assert rows(session, "SELECT * FROM total") == totals
    phone.resume()
    phone.outbox.flush()
    assert rows(session, TOTALS) == totals


def test_a_driver_attaches_offline(phone: quorumlite.Node) -> None:
    with contextlib.closing(quorumlite.dbapi2.connect(phone.database(JOBS))) as driver:
        driver.execute("ATTACH ? AS list", [file_of(phone, PRICES)])
        assert driver.execute(TOTALS).fetchall() == [("a", 5), ("b", 70)]


def test_another_process_attaches_offline(
    phone: quorumlite.Node, fleet: Fleet, run_python: RunPython
) -> None:
    script = f"""
import quorumlite
with quorumlite.open({str(fleet.dir / "device")!r}) as node:
    file = node.database({PRICES!r}).query_value("SELECT file FROM pragma_database_list")
    with node.database({JOBS!r}).session() as session:
        session.execute("ATTACH ? AS list", [file])
        assert [row[1] for row in session.execute({TOTALS!r}).rows] == [5, 70]
"""
    check(run_python(script))


def test_a_pending_key_of_an_attached_table_is_null(
    phone: quorumlite.Node, session: quorumlite.Session
) -> None:
    phone.database(PRICES).execute("INSERT INTO lookup(name) VALUES ('pump')")
    assert rows(session, "SELECT id, name FROM list.lookup") == [(None, "pump")]


@pytest.mark.parametrize(
    "read", ["SELECT cents FROM list.price WHERE name = 'pump'", "SELECT 35 * count(*) FROM price"]
)
def test_a_transaction_writes_what_it_has_read_there(
    phone: quorumlite.Node, session: quorumlite.Session, fleet: Fleet, read: str
) -> None:
    session.execute("BEGIN")
    [(cents,)] = rows(session, read)
    session.execute("UPDATE job SET paid = ? WHERE id = 'b'", [cents])
    session.execute("COMMIT")
    phone.resume()
    phone.outbox.flush()
    assert phone.outbox.rejected() == []
    assert fleet.server.database(JOBS).query_value("SELECT paid FROM job WHERE id = 'b'") == 70


@pytest.mark.parametrize(
    "statements",
    [
        ["UPDATE list.price SET cents = 0"],
        ["DELETE FROM price"],
        ["CREATE TABLE list.other(a)"],
        ["UPDATE job SET paid = (SELECT cents FROM price WHERE name = item)"],
        ["UPDATE job SET paid = (SELECT count(*) FROM price)"],
        ["BEGIN", TOTALS, "UPDATE job SET paid = 1", "COMMIT"],
    ],
)
def test_a_write_that_needs_the_attached_database_is_refused(
    phone: quorumlite.Node, session: quorumlite.Session, statements: list[str]
) -> None:
    for sql in statements[:-1]:
        session.execute(sql)
    with pytest.raises(quorumlite.ForbiddenError, match="attached") as refusal:
        session.execute(statements[-1])
    assert refusal.value.code == "FORBIDDEN_STATEMENT"
    assert len(phone.outbox.pending()) == 1
    assert rows(session, TOTALS) == [("a", 5), ("b", 70)]
    assert rows(session, "SELECT count(paid) FROM job") == [(0,)]


def in_session(node: quorumlite.Node) -> None:
    with node.session() as session:
        session.execute("CREATE TEMP TABLE copy AS SELECT * FROM job")


def in_transaction(node: quorumlite.Node) -> None:
    with node.transaction() as transaction:
        transaction.execute("DELETE FROM job")


USES_OF_MAIN: dict[str, Callable[[quorumlite.Node], object]] = {
    "query": lambda node: node.query("SELECT 1"),
    "stream": lambda node: list(node.query_stream("SELECT * FROM sqlite_schema")),
    "watch": lambda node: node.watch("SELECT * FROM job"),
    "execute": lambda node: node.execute("DELETE FROM job"),
    "schema": lambda node: node.execute("CREATE TABLE other(a)"),
    "outbox": lambda node: node.outbox.add("DELETE FROM job"),
    "script": lambda node: node.execute_script("DELETE FROM job; DELETE FROM job"),
    "session": in_session,
    "transaction": in_transaction,
    "driver": quorumlite.dbapi2.connect,
}


@pytest.mark.parametrize("offline_writes", [False, True])
def test_a_token_without_main_opens_none(fleet: Fleet, token: str, offline_writes: bool) -> None:
    with fleet.device(token=token, offline_writes=offline_writes) as device:
        for change in (device.resume, device.suspend):
            change()
            for name, use in USES_OF_MAIN.items():
                with pytest.raises(quorumlite.Error, match=r"database\(name\)") as refusal:
                    use(device)
                assert refusal.value.code == "CONFIG_DATABASE_UNKNOWN", name
            with pytest.raises(quorumlite.ConfigError, match="its token"):
                device.database("main")
            assert device.databases() == [JOBS, PRICES]
            assert device.database(JOBS).query_value("SELECT count(*) FROM job") == 2
            assert device.status().role == "learner"
            device.outbox.flush()
        device.sign_out()


def test_the_option_database_chooses_among_a_pattern(fleet: Fleet, token: str) -> None:
    with pytest.raises(quorumlite.ConfigError, match="its token"):
        fleet.device(token=token, database="main")
    with fleet.device(token=token, database=JOBS) as device:
        assert device.query_value("SELECT count(*) FROM job") == 2


def test_main_opens_once_the_token_covers_it(fleet: Fleet, token: str) -> None:
    with fleet.device(token=token) as device:
        with pytest.raises(quorumlite.ConfigError):
            device.query("SELECT * FROM t")
        fleet.server.update_token("phone", databases=["main", "team/*"])
        until(lambda: device.has_database("main"))
        assert device.query_value("SELECT count(*) FROM t") == 0


def test_a_covered_main_opens_before_its_first_commit(tmp_path: Path) -> None:
    with quorumlite.open(tmp_path / "server", listen="127.0.0.1:0", secret=Fleet.SECRET) as server:
        options = {"join": [server.status().address], "token": server.issue_token("phone")}
        with quorumlite.open(tmp_path / "device", role="learner", **options) as device:
            assert device.database("main").query_value("SELECT count(*) FROM sqlite_schema") == 0
