"""A device's reads show its pending writes, and the cluster decides what becomes of them."""

import contextlib
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
import quorumlite.dbapi2
from conftest import HANG, Fleet, RunPython, check, until

SCHEMA = """
    CREATE TABLE note(id TEXT PRIMARY KEY DEFAULT (uuid7()), text TEXT UNIQUE, done DEFAULT 0);
    CREATE TABLE tag(note TEXT, name TEXT, PRIMARY KEY(note, name)) WITHOUT ROWID;
    CREATE TABLE line(item INTEGER, text TEXT);
    CREATE TABLE child(item INTEGER REFERENCES t, text TEXT);
"""
ADD_NOTE = "INSERT INTO note(text) VALUES (?)"
# The cluster may compute another key than the device.
ADD_ITEM = "INSERT INTO t VALUES ((SELECT coalesce(max(id), 0) + 1 FROM t), ?)"
APPEND = "INSERT INTO t(v) VALUES (?)"
APPEND_ONLY = "CREATE TABLE quorumlite_append_only AS SELECT 't' AS name"
NOTES = "SELECT text FROM note ORDER BY rowid"


@pytest.fixture(params=["token", "secret"])
def token(request: pytest.FixtureRequest, fleet: Fleet) -> str | None:
    fleet.server.execute_script(SCHEMA)
    return fleet.server.issue_token("phone", rights="write") if request.param == "token" else None


@pytest.fixture
def phone(fleet: Fleet, token: str | None) -> Iterator[quorumlite.Node]:
    """A device that is offline."""
    with fleet.device(token=token, offline_writes=True) as device:
        device.suspend()
        yield device


def column(node: quorumlite.Node, sql: str, **options: object) -> list[object]:
    return [row[0] for row in node.query(sql, **options)]


def table(node: quorumlite.Node, name: str) -> list[tuple[object, ...]]:
    return [tuple(row) for row in node.query(f"SELECT * FROM {name}")]


def synchronize(device: quorumlite.Node) -> dict[int, str]:
    """Returns the code of each rejected write."""
    device.resume()
    device.outbox.flush()
    device.query("SELECT 1", consistency="linearizable")
    return {write.id: write.error.code for write in device.outbox.rejected()}


def test_reads_show_a_pending_write(phone: quorumlite.Node, fleet: Fleet) -> None:
    result = phone.execute(f"{ADD_NOTE} RETURNING text", ["milk"])
    assert (result.confirmed, result.rows_affected, result.rows[0][0]) == (False, 1, "milk")
    assert [write.id for write in phone.outbox.pending()] == [result.outbox_id]
    assert column(phone, NOTES) == [row[0] for row in phone.query_stream(NOTES)] == ["milk"]
    assert column(phone, NOTES, confirmed=True) == []
    assert list(phone.query_stream(NOTES, confirmed=True)) == []
    with phone.session() as session:
        assert session.execute(NOTES).rows[0][0] == "milk"
    with contextlib.closing(quorumlite.dbapi2.connect(fleet.dir / "device")) as driver:
        assert driver.execute(NOTES).fetchall() == [("milk",)]
    assert phone.query_value("PRAGMA integrity_check") == "ok"
    assert synchronize(phone) == {}
    assert column(phone, NOTES) == column(phone, NOTES, confirmed=True) == ["milk"]
    assert fleet.server.execute(ADD_NOTE, ["tea"]).confirmed


def test_every_write_call_goes_through_the_outbox(phone: quorumlite.Node, fleet: Fleet) -> None:
    results = [
        phone.execute_batch([(ADD_NOTE, ["batch"])])[0],
        phone.execute_many(ADD_NOTE, [["many"]]),
        phone.enqueue(ADD_NOTE, ["queue"]).wait(),
    ]
    with phone.transaction(mode="immediate") as transaction:
        results.append(transaction.execute(ADD_NOTE, ["transaction"]))
    with phone.session() as session:
        results.append(session.execute(ADD_NOTE, ["session"]))
    assert [result.outbox_id for result in results] == [it.id for it in phone.outbox.pending()]
    phone.execute_script("INSERT INTO note(text) VALUES ('script')")
    expected = ["batch", "many", "queue", "transaction", "session", "script"]
    assert column(phone, NOTES) == expected
    assert (synchronize(phone), column(fleet.server, NOTES)) == ({}, expected)


def test_a_write_with_a_key_waits_for_the_pending_ones(phone: quorumlite.Node) -> None:
    phone.execute(ADD_NOTE, ["milk"])
    with pytest.raises(quorumlite.UnavailableError):
        phone.execute("UPDATE note SET done = 1", key="first")
    phone.resume()
    result = phone.execute("UPDATE note SET done = 1", key="second")
    assert (result.confirmed, result.rows_affected) == (True, 1)


def test_the_option_is_only_for_devices() -> None:
    with pytest.raises(quorumlite.ConfigError, match="only for dial-out replicas"):
        quorumlite.open(":memory:", offline_writes=True)


def test_pending_writes_show_after_a_restart_and_in_other_processes(
    fleet: Fleet, token: str | None, run_python: RunPython
) -> None:
    script = """
        import sys, quorumlite
        with quorumlite.open(sys.argv[1], offline_writes=True) as node:
            assert not node.is_owner
            node.execute("INSERT INTO note(text) SELECT 'after ' || text FROM note")
            print([row[0] for row in node.query("SELECT text FROM note ORDER BY rowid")])
    """
    fleet.device(token=token).close()
    with fleet.offline():
        with fleet.device(token=token, offline_writes=True) as device:
            device.execute(ADD_NOTE, ["milk"])
            before = table(device, "note")
        with fleet.device(token=token) as device:
            assert table(device, "note") == before
            assert check(run_python(script, fleet.dir / "device")) == "['milk', 'after milk']\n"
            assert column(device, NOTES) == ["milk", "after milk"]


def test_a_live_query_follows_a_write_to_its_rejection(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    with phone.watch("SELECT id FROM note") as watch:
        assert len(watch.next(timeout=HANG)) == 0
        write = phone.execute("INSERT INTO note(id, text) VALUES (:id, 'milk')", {"id": "own"})
        assert watch.next(timeout=HANG)[0][0] == "own"
        fleet.server.execute("ALTER TABLE note RENAME text TO title")
        assert synchronize(phone) == {write.outbox_id: "SQLITE_ERROR"}
        assert len(watch.next(timeout=HANG)) == 0
    [rejected] = phone.outbox.rejected()
    assert (rejected.database, rejected.statements[0][1]) == ("main", {"id": "own"})


@pytest.mark.parametrize(
    "sql", ["INSRT INTO note", "INSERT INTO missing VALUES (1)", ADD_NOTE.replace("?", "'milk'")]
)
def test_a_local_mistake_stores_nothing(phone: quorumlite.Node, sql: str) -> None:
    phone.execute(ADD_NOTE, ["milk"])
    for write in (phone.execute_batch, phone.outbox.add_batch):
        with pytest.raises((quorumlite.ProgrammingError, quorumlite.IntegrityError)):
            write([(ADD_NOTE, ["tea"]), (sql, None)])
    assert (len(phone.outbox.pending()), column(phone, NOTES)) == (1, ["milk"])


def test_the_time_and_random_values_stay_the_same(phone: quorumlite.Node, fleet: Fleet) -> None:
    values = "INSERT INTO note(text, done) VALUES (random(), datetime('now', 'subsec'))"
    phone.outbox.add_batch(["DELETE FROM t WHERE id = random()", values])
    with phone.transaction() as transaction:
        transaction.execute(values)
    before = table(phone, "note")
    fleet.server.execute(ADD_ITEM, ["needs a random number too"])
    assert (synchronize(phone), table(fleet.server, "note")) == ({}, before)


def test_a_row_is_never_doubled_or_missing(fleet: Fleet, token: str | None) -> None:
    fleet.server.execute(APPEND_ONLY)
    added, wrong, done = [], [], threading.Event()

    def read() -> None:
        while not done.is_set():
            least = len(added)
            found = column(device, "SELECT v FROM t WHERE v >= 0 ORDER BY id")
            if found != list(range(len(found))) or len(found) < least:
                wrong.append(found)

    with fleet.device(token=token, offline_writes=True) as device:
        reader = threading.Thread(target=read)
        reader.start()
        try:
            for number in range(60):
                added.append(device.execute(APPEND, [number]))
                fleet.server.enqueue(APPEND, [-1])
            assert synchronize(device) == {}
        finally:
            done.set()
            reader.join()
    assert wrong == []


@pytest.mark.parametrize("arrives_as", ["commit", "copy"])
def test_a_write_whose_answer_was_lost_is_not_doubled(fleet: Fleet, arrives_as: str) -> None:
    fleet.server.execute(APPEND_ONLY)
    token = fleet.server.issue_token("phone", rights="write")
    with fleet.device(token=token) as device:
        device.suspend()
        device.outbox.add(APPEND, ["once"])
    shutil.copytree(fleet.dir / "device", fleet.dir / "unanswered")
    [file] = (fleet.dir / "unanswered").glob("quorumlite.outbox/*.pending")
    content = file.read_bytes()
    with fleet.device(token=token) as device:
        device.outbox.flush()
    if arrives_as == "copy":
        # A new token makes the device take a copy of the database.
        token = fleet.server.issue_token("phone", rights="write")
    with fleet.device("unanswered", token=token) as device:
        until(lambda: column(device, "SELECT v FROM t", confirmed=True))
    # This undoes the removal of the write, as if the device had crashed before.
    with fleet.offline():
        file.write_bytes(content)
        with fleet.device("unanswered", token=token) as device:
            assert len(device.outbox.pending()) == 1
            assert column(device, "SELECT v FROM t") == ["once"]


def test_a_write_that_fails_in_the_replay_is_hidden_but_sent(fleet: Fleet) -> None:
    fleet.server.execute_script(SCHEMA)
    writes = [
        "INSERT OR ROLLBACK INTO note(id, text) VALUES ('own', 'milk')",
        "INSERT INTO note(id, text) VALUES ('second', 'tea')",
    ]
    keys = "SELECT id FROM note ORDER BY id"
    with fleet.device(offline_writes=True) as device:
        with stalled_outbox(fleet, device, *writes):
            fleet.server.execute("INSERT INTO note(id, text) VALUES ('other', 'milk')")
            until(lambda: column(device, keys) == ["other", "second"])
            fleet.server.execute("DELETE FROM note")
            until(lambda: column(device, keys) == ["own", "second"])
        assert (synchronize(device), column(fleet.server, NOTES)) == ({}, ["milk", "tea"])


def test_a_transaction_whose_reads_have_changed_is_rejected(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    with phone.transaction() as transaction:
        transaction.execute(ADD_NOTE, ["first part"])
        result = transaction.execute(
            ADD_ITEM, [transaction.query_value("SELECT count(*) FROM line")]
        )
    fleet.server.execute("INSERT INTO line VALUES (0, 'changes the count')")
    assert synchronize(phone) == {result.outbox_id: "CONFLICT"}
    assert table(phone, "note") == table(phone, "t") == []


def test_a_hidden_rowid_may_change(phone: quorumlite.Node, fleet: Fleet) -> None:
    with phone.transaction() as transaction:
        assert transaction.execute(ADD_NOTE, ["milk"]).last_insert_rowid == 1
        assert transaction.query_value("SELECT last_insert_rowid()") == 1
    phone.execute(
        "UPDATE note SET done = 1 WHERE id = ?", [phone.query_value("SELECT id FROM note")]
    )
    fleet.server.execute(ADD_NOTE, ["other"])
    assert synchronize(phone) == {}
    assert [row[1:] for row in table(phone, "note")] == [("other", 0), ("milk", 1)]


@pytest.mark.parametrize("is_sent_together", [True, False])
def test_no_write_reaches_the_row_that_has_taken_its_key(
    phone: quorumlite.Node, fleet: Fleet, is_sent_together: bool
) -> None:
    insert = phone.execute(ADD_ITEM, ["same"])
    key = insert.last_insert_rowid
    if not is_sent_together:
        phone.execute("INSERT INTO line VALUES (0, ?)", [bytes(200_000)])
    dependents = [
        phone.execute("UPDATE t SET v = 'changed' WHERE id = ?", [key]),
        phone.execute("INSERT INTO child VALUES (?, 'child')", [str(key)]),
        phone.execute("INSERT INTO child SELECT max(id), 'computed' FROM t"),
        phone.execute("UPDATE child SET text = 'grandchild' WHERE text = 'child'"),
        phone.execute("REPLACE INTO t VALUES (?, 'replaced')", [key]),
    ]
    phone.execute("INSERT INTO t VALUES (3, ?)", [key])
    phone.execute(ADD_NOTE, ["independent"])
    fleet.server.execute(ADD_ITEM, ["same"])
    assert synchronize(phone) == {
        insert.outbox_id: "OUTBOX_CONFLICT",
        **{write.outbox_id: "OUTBOX_DEPENDENCY" for write in dependents},
    }
    assert (table(phone, "t"), table(phone, "child")) == ([(1, "same"), (3, key)], [])
    assert column(phone, NOTES) == ["independent"]


@contextlib.contextmanager
def stalled_outbox(fleet: Fleet, phone: quorumlite.Node, *writes: str) -> Iterator[None]:
    """Adds `writes`, which stay pending while the phone receives commits."""
    other = fleet.server.create_database("other")
    other.execute("CREATE TABLE u(v)")
    blocked = phone.database("other")
    blocked.query("SELECT * FROM u", consistency="linearizable")
    phone.suspend()
    blocked.execute("INSERT INTO u VALUES (1)")
    for write in writes:
        phone.execute(write)
    # The first write waits for this lock, and the others for the first.
    with other.transaction() as transaction:
        transaction.execute("INSERT INTO u VALUES (2)")
        phone.resume()
        yield


@pytest.mark.parametrize("restarts", [False, True])
def test_a_pending_row_is_never_shown_with_another_key(fleet: Fleet, restarts: bool) -> None:
    with contextlib.ExitStack() as stack:
        phone = stack.enter_context(fleet.device(offline_writes=True))
        with stalled_outbox(fleet, phone, ADD_ITEM.replace("?", "'mine'")):
            assert table(phone, "t") == [(1, "mine")]
            fleet.server.execute(ADD_ITEM, ["theirs"])
            until(lambda: column(phone, "SELECT v FROM t", confirmed=True))
            if restarts:
                phone.close()
                phone = stack.enter_context(fleet.device(offline_writes=True))
            assert table(phone, "t") == [(1, "theirs")]
            with pytest.raises(quorumlite.Error) as refused:
                phone.execute("UPDATE t SET v = 'changed' WHERE id = 1")
            assert refused.value.code == "OUTBOX_DEPENDENCY"
        assert list(synchronize(phone).values()) == ["OUTBOX_CONFLICT"]
    assert table(fleet.server, "t") == [(1, "theirs")]


def test_an_edit_of_what_the_user_sees_does_not_depend_on_a_hidden_one(fleet: Fleet) -> None:
    fleet.server.execute(ADD_ITEM, ["old"])
    with fleet.device(offline_writes=True) as phone:
        with stalled_outbox(fleet, phone, "UPDATE t SET v = 'hidden'"):
            fleet.server.execute("UPDATE t SET v = 'theirs'")
            until(lambda: table(phone, "t") == [(1, "theirs")])
            phone.execute("UPDATE t SET v = 'typed again'")
            assert table(phone, "t") == [(1, "typed again")]
        assert list(synchronize(phone).values()) == ["OUTBOX_CONFLICT"]
    assert table(fleet.server, "t") == [(1, "typed again")]


def test_a_write_that_first_inserted_nothing_shows_no_key(fleet: Fleet) -> None:
    write = "INSERT INTO t(v) SELECT 'mine' FROM t LIMIT 1"
    with fleet.device(offline_writes=True) as phone, stalled_outbox(fleet, phone, write):
        fleet.server.execute(ADD_ITEM, ["theirs"])
        until(lambda: column(phone, "SELECT v FROM t", confirmed=True))
        assert table(phone, "t") == [(1, "theirs")]


def test_dependent_writes_are_applied_if_the_key_stays(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    for _ in range(3):
        key = phone.execute(ADD_ITEM, ["new"]).last_insert_rowid
        phone.execute("UPDATE t SET v = 'changed' WHERE id = ?", [key])
    fleet.server.execute(ADD_NOTE, ["unrelated"])
    assert (synchronize(phone), column(fleet.server, "SELECT v FROM t")) == ({}, ["changed"] * 3)


def test_a_rejected_insert_takes_only_its_dependents_along(
    phone: quorumlite.Node, fleet: Fleet
) -> None:
    note = phone.execute("INSERT INTO note(id, text) VALUES ('a', 'milk')")
    tag = phone.execute("INSERT INTO tag VALUES ('b', 'urgent')")
    phone.execute("INSERT INTO note(id, text) VALUES ('c', 'tea')")
    dependents = [
        phone.execute("DELETE FROM note WHERE text LIKE 'm%'"),
        phone.execute("DELETE FROM tag WHERE note = ? AND name = ?", ["b", "urgent"]),
    ]
    phone.execute("UPDATE note SET done = 1 WHERE id = 'c'")
    fleet.server.execute("INSERT INTO note(id, text) VALUES ('other', 'milk')")
    fleet.server.execute("INSERT INTO tag VALUES ('b', 'urgent')")
    assert synchronize(phone) == {
        note.outbox_id: "SQLITE_CONSTRAINT_UNIQUE",
        tag.outbox_id: "SQLITE_CONSTRAINT_PRIMARYKEY",
        **{write.outbox_id: "OUTBOX_DEPENDENCY" for write in dependents},
    }
    assert table(phone, "note") == [("other", "milk", 0), ("c", "tea", 1)]
    assert table(phone, "tag") == [("b", "urgent")]


ITEM = "CREATE TABLE item(id INTEGER PRIMARY KEY, v);"
PART = "CREATE TABLE part(item REFERENCES item);"
MINE = "INSERT INTO item SELECT coalesce(max(id), 0) + 1, 'mine' FROM item"
THEIRS = "INSERT INTO item(v) VALUES ('theirs')"
EDIT = "UPDATE item SET v = 'edited' WHERE id = 1"
# The schema, the device's insert, the server's write, and the device's dependent write.
DEPENDENCIES = {
    "trigger that updates": (
        ITEM + "CREATE TRIGGER a AFTER INSERT ON item BEGIN UPDATE item SET v = v; END",
        MINE,
        THEIRS,
        EDIT,
    ),
    "key among given ones": (
        ITEM + "INSERT INTO item VALUES (0, 'old')",
        "INSERT INTO item(id) VALUES (-5), ((SELECT max(id) + 1 FROM item)), (100)",
        THEIRS,
        EDIT,
    ),
    "view": (
        f"""{ITEM} {PART} CREATE VIEW items AS SELECT * FROM item;
        CREATE TRIGGER a INSTEAD OF INSERT ON items BEGIN {MINE}; END""",
        "INSERT INTO items(v) VALUES ('mine')",
        THEIRS,
        "INSERT INTO part VALUES (1)",
    ),
    "JSON": (ITEM + PART, MINE, THEIRS, "INSERT INTO part SELECT value FROM json_each('[1]')"),
    "table that replaces": (
        "CREATE TABLE item(id INTEGER PRIMARY KEY ON CONFLICT REPLACE, v)",
        MINE,
        THEIRS,
        "INSERT INTO item VALUES (1, 'edited')",
    ),
    "unique index without rowid": (
        "CREATE TABLE item(id PRIMARY KEY, mail UNIQUE, v) WITHOUT ROWID",
        "INSERT INTO item VALUES ('mine', 'a@example.org', NULL)",
        "INSERT INTO item VALUES ('theirs', 'a@example.org', NULL)",
        "UPDATE item SET v = 'edited' WHERE mail = 'a@example.org'",
    ),
    "computed number": (
        "CREATE TABLE item(id TEXT PRIMARY KEY, number UNIQUE, v)",
        "INSERT INTO item SELECT 'mine', coalesce(max(number), 1000) + 1, NULL FROM item",
        "INSERT INTO item VALUES ('theirs', 1001, NULL)",
        "UPDATE item SET v = 'edited' WHERE number = 1001",
    ),
    "reference to a unique column": (
        "CREATE TABLE item(id PRIMARY KEY, mail UNIQUE);CREATE TABLE part(m REFERENCES item(mail))",
        "INSERT INTO item VALUES ('mine', 'a@example.org')",
        "INSERT INTO item VALUES ('theirs', 'a@example.org')",
        "INSERT INTO part VALUES ('a@example.org')",
    ),
    "skipped insert": (
        "CREATE TABLE item(id TEXT PRIMARY KEY, mail UNIQUE);" + PART,
        "INSERT OR IGNORE INTO item VALUES ('mine', 'a@example.org')",
        "INSERT INTO item VALUES ('theirs', 'a@example.org')",
        "INSERT INTO part VALUES ('mine')",
    ),
}


@pytest.mark.parametrize("case", DEPENDENCIES)
def test_each_kind_of_dependency_is_found(fleet: Fleet, case: str) -> None:
    schema, mine, theirs, dependent = DEPENDENCIES[case]
    fleet.server.execute_script(schema)
    with fleet.device(offline_writes=True) as device:
        device.suspend()
        device.execute(mine)
        write = device.execute(dependent)
        fleet.server.execute(theirs)
        assert synchronize(device).get(write.outbox_id) == "OUTBOX_DEPENDENCY"


def test_a_generated_key_does_not_move_to_another_row(phone: quorumlite.Node, fleet: Fleet) -> None:
    phone.execute("INSERT INTO line VALUES (2, 'tyres')")
    assert synchronize(phone) == {}
    phone.suspend()
    copy = phone.execute("INSERT INTO note(text) SELECT text FROM line ORDER BY item")
    key = phone.query_value("SELECT id FROM note")
    tick = phone.execute("UPDATE note SET done = 1 WHERE id = ?", [key])
    fleet.server.execute("INSERT INTO line VALUES (1, 'brakes')")
    assert synchronize(phone) == {
        copy.outbox_id: "OUTBOX_CONFLICT",
        tick.outbox_id: "OUTBOX_DEPENDENCY",
    }


def test_counters_and_amounts_are_no_dependencies(fleet: Fleet) -> None:
    fleet.server.execute_script("""
        CREATE TABLE sale(id TEXT PRIMARY KEY, till);
        CREATE TABLE total(till PRIMARY KEY, n);
        CREATE TABLE shift(day PRIMARY KEY);
        CREATE TRIGGER a AFTER INSERT ON sale BEGIN
            INSERT INTO total VALUES (new.till, 1) ON CONFLICT DO UPDATE SET n = n + 1;
        END
    """)
    with fleet.device(offline_writes=True) as device:
        device.suspend()
        first = device.execute("INSERT INTO sale VALUES ('taken', 'till')")
        device.execute("INSERT OR IGNORE INTO shift VALUES ('today')")
        device.execute("INSERT INTO sale VALUES ('today', 'till')")
        item = device.execute(ADD_ITEM, ["mine"])
        assert item.last_insert_rowid == 1
        device.execute("UPDATE shift SET day = day WHERE length(day) + 1")
        fleet.server.execute_batch(
            [
                "INSERT INTO sale VALUES ('taken', 'office')",
                "INSERT INTO shift VALUES ('today')",
                (ADD_ITEM, ["theirs"]),
            ]
        )
        assert synchronize(device) == {
            first.outbox_id: "SQLITE_CONSTRAINT_PRIMARYKEY",
            item.outbox_id: "OUTBOX_CONFLICT",
        }


def test_vacuum_is_refused(phone: quorumlite.Node) -> None:
    with phone.session() as session, pytest.raises(quorumlite.ForbiddenError, match="VACUUM"):
        session.execute("VACUUM")


def test_a_pending_schema_change_does_not_confuse_later_reads(fleet: Fleet) -> None:
    with fleet.device() as device:
        device.suspend()
        device.outbox.add_batch(["CREATE TABLE own(a)", "INSERT INTO own VALUES ('own')"])
        assert table(device, "own") == [("own",)]
        fleet.server.execute_batch(["CREATE TABLE OWN(a, b)", "INSERT INTO own VALUES (1, 2)"])
        assert list(synchronize(device).values()) == ["SQLITE_ERROR"]
        assert table(device, "own") == [(1, 2)]


def test_a_backup_has_only_confirmed_data(phone: quorumlite.Node, tmp_path: Path) -> None:
    phone.execute(ADD_NOTE, ["pending"])
    phone.backup(tmp_path / "backup.db")
    assert b"pending" not in (tmp_path / "backup.db").read_bytes()
