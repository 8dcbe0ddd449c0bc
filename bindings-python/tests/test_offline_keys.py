"""No key that SQLite chooses on a device reaches the application."""

import contextlib
from collections.abc import Callable, Iterator

import pytest
import quorumlite
import quorumlite.dbapi2
from conftest import Fleet

SCHEMA = """
    CREATE TABLE item(id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE);
    INSERT INTO item(name) VALUES ('old');
    CREATE VIEW items AS SELECT * FROM item;
    CREATE TRIGGER items INSTEAD OF INSERT ON items
        BEGIN INSERT INTO item(name) VALUES (new.name); END;
    CREATE TABLE plain(v);
    CREATE VIEW numbered AS SELECT rowid AS number, v FROM plain;
    CREATE TABLE note(id TEXT PRIMARY KEY, text);
    CREATE VIRTUAL TABLE search USING fts5(text, content=note);
    CREATE TRIGGER note AFTER INSERT ON note BEGIN
        INSERT INTO search(rowid, text) VALUES (new.rowid, new.text);
        INSERT INTO log(text) VALUES ('note');
    END;
    CREATE TABLE log(id INTEGER PRIMARY KEY, text, tag UNIQUE);
    INSERT INTO log(text) VALUES ('old');
    CREATE TABLE remark(entry REFERENCES log);
    CREATE TABLE quorumlite_append_only(name TEXT PRIMARY KEY);
    INSERT INTO quorumlite_append_only VALUES ('Log');
"""
APPEND = "INSERT INTO log(text) VALUES ('mine')"
LOG = "SELECT id, text FROM log ORDER BY id"


@pytest.fixture(params=["token", "secret"])
def phone(request: pytest.FixtureRequest, fleet: Fleet) -> Iterator[quorumlite.Node]:
    """A device that is online."""
    fleet.server.execute_script(SCHEMA)
    token = fleet.server.issue_token("ann.phone", "write") if request.param == "token" else None
    with fleet.device(token=token, offline_writes=True) as device:
        yield device


def rows(node: quorumlite.Node, sql: str) -> list[tuple[object, ...]]:
    return [tuple(row) for row in node.query(sql)]


def ways_to_write(phone: quorumlite.Node) -> list[Callable[[str], object]]:
    def in_session(sql: str) -> None:
        with phone.session() as session:
            session.execute(sql)

    return [
        phone.execute,
        phone.outbox.add,
        lambda sql: phone.execute_batch(["INSERT INTO plain VALUES (1)", sql]),
        lambda sql: phone.enqueue(sql).wait(),
        lambda sql: phone.run_in_transaction(lambda transaction: transaction.execute(sql)),
        in_session,
    ]


def assert_refused(phone: quorumlite.Node, code: str, writes: list[str]) -> None:
    for sql in writes:
        for write in ways_to_write(phone):
            with pytest.raises(quorumlite.ForbiddenError, match="uuid7") as refused:
                write(sql)
            assert refused.value.code == code, sql
    assert phone.outbox.pending() == phone.outbox.rejected() == rows(phone, "SELECT * FROM plain")


def test_an_insert_that_lets_sqlite_choose_a_key_is_refused(phone: quorumlite.Node) -> None:
    writes = [
        "INSERT INTO t(v) VALUES (1)",
        "INSERT INTO t DEFAULT VALUES",
        "INSERT INTO t VALUES (5, 'given'), (nullif(1, 1), 'chosen')",
        "INSERT OR IGNORE INTO t(v) SELECT name FROM item",
        "REPLACE INTO t(rowid) VALUES (NULL)",
        "INSERT INTO item(name) VALUES ('old') ON CONFLICT DO UPDATE SET name = 'new'",
        "INSERT INTO items(name) VALUES ('through a trigger')",
    ]
    assert_refused(phone, "FORBIDDEN_OFFLINE_KEY", writes)
    with pytest.raises(quorumlite.ForbiddenError, match="INTEGER PRIMARY KEY of t"):
        phone.execute_many("INSERT INTO t VALUES (?, ?)", [[1, "given"], [None, "chosen"]])
    assert rows(phone, "SELECT * FROM t") == []


def test_a_write_that_names_a_hidden_rowid_is_refused(phone: quorumlite.Node) -> None:
    writes = [
        "UPDATE plain SET v = 1 WHERE rowid = 1",
        'DELETE FROM note WHERE "_rowid_" = 1',
        "INSERT INTO plain(rowid, v) VALUES (7, 1)",
        "UPDATE note SET oid = 7",
        "DELETE FROM search WHERE rowid = 1",
        "INSERT INTO plain SELECT number FROM numbered",
    ]
    assert_refused(phone, "FORBIDDEN_OFFLINE_KEY", writes)


def test_keys_that_the_application_chooses_are_accepted(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    phone.suspend()
    for key, write in enumerate(ways_to_write(phone), start=1):
        write(f"INSERT INTO t VALUES ({key}, 'next')")
    phone.execute("INSERT INTO t VALUES (random(), random())")
    phone.execute("UPDATE t SET v = 'changed' WHERE rowid = 1")
    phone.execute("INSERT INTO note VALUES (uuid7(), 'milk')")
    phone.execute("DELETE FROM plain LIMIT 1")
    assert rows(phone, "SELECT text FROM search('milk')") == [("milk",)]
    shown = rows(phone, "SELECT * FROM t")
    phone.resume()
    phone.outbox.flush()
    assert (rows(fleet.server, "SELECT * FROM t"), len(shown)) == (shown, 7)


def test_a_direct_write_may_let_sqlite_choose(phone: quorumlite.Node, fleet: Fleet) -> None:
    assert phone.execute("INSERT INTO t(v) VALUES (1)", key="direct").last_insert_rowid == 1


def test_a_trigger_that_is_created_later_counts(phone: quorumlite.Node, fleet: Fleet) -> None:
    phone.execute("INSERT INTO plain VALUES (1)")
    phone.outbox.flush()
    fleet.server.execute(
        "CREATE TRIGGER later AFTER INSERT ON plain BEGIN INSERT INTO t(v) VALUES (1); END"
    )
    phone.query("SELECT 1", consistency="linearizable")
    with pytest.raises(quorumlite.ForbiddenError, match="INTEGER PRIMARY KEY of t"):
        phone.execute("INSERT INTO plain VALUES (1)")


def test_an_append_only_table_hides_the_keys_of_pending_rows(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    phone.suspend()
    # The first row is the one for which SQLite chooses a plausible key.
    with phone.transaction() as transaction:
        assert transaction.execute(APPEND).last_insert_rowid == 0
        assert transaction.query_value("SELECT last_insert_rowid()") == 0
        with pytest.raises(quorumlite.ForbiddenError, match="read its key"):
            transaction.query("SELECT max(id) FROM log")
    assert phone.execute(APPEND).last_insert_rowid == 0
    with phone.session() as session:
        assert session.execute(APPEND).last_insert_rowid == 0
    assert rows(phone, LOG) == [(1, "old"), *[(None, "mine")] * 3]
    assert rows(phone, "SELECT max(rowid), count(*) FROM log") == [(None, 4)]
    with contextlib.closing(quorumlite.dbapi2.connect(fleet.dir / "device")) as driver:
        assert all(key > 2**62 for key, _ in driver.execute(LOG).fetchall()[1:])

    fleet.server.execute("INSERT INTO log(text) VALUES ('theirs')")
    phone.resume()
    phone.outbox.flush()
    assert phone.outbox.rejected() == []
    assert rows(phone, LOG) == [(1, "old"), (2, "theirs"), (3, "mine"), (4, "mine"), (5, "mine")]


def test_an_append_only_table_allows_only_inserts(phone: quorumlite.Node) -> None:
    writes = [
        "UPDATE log SET text = 'changed'",
        "DELETE FROM log",
        "INSERT OR REPLACE INTO log(tag) VALUES (1)",
        "INSERT INTO log(tag) VALUES (1) ON CONFLICT DO UPDATE SET text = 'changed'",
        f"{APPEND} RETURNING id",
        "INSERT INTO plain SELECT max(id) FROM log",
        "INSERT INTO remark VALUES (1)",
    ]
    assert_refused(phone, "FORBIDDEN_APPEND_ONLY", writes)
    with pytest.raises(quorumlite.ForbiddenError, match="last_insert_rowid"):
        phone.execute_batch([APPEND, "INSERT INTO plain VALUES (last_insert_rowid())"])
    phone.execute("INSERT OR IGNORE INTO log(text) SELECT replace(text, 'o', 'b') FROM log")


def test_a_token_cannot_declare_a_table_append_only(fleet: Fleet) -> None:
    fleet.server.execute_script(SCHEMA)
    with (
        fleet.device(token=fleet.server.issue_token("ann.phone", "write")) as device,
        pytest.raises(quorumlite.ForbiddenError),
    ):
        device.execute("INSERT INTO quorumlite_append_only VALUES ('t')")


def test_a_member_returns_a_value_that_looks_like_a_placeholder(node: quorumlite.Node) -> None:
    assert node.query_value("SELECT 0x7ffffffe00000000") == 0x7FFFFFFE00000000
