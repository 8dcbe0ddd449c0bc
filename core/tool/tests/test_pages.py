"""`run` on one machine: transactions, and what other programs do to the files."""

import contextlib
import os
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from machines import eventually
from problems import problem
from sites import RemoteError, Site, flip_bit
from skips import require_root

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")

ROWS = "SELECT v FROM t"
CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path)


def plain_file(path: Path, value: int) -> None:
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"CREATE TABLE t(v); INSERT INTO t VALUES ({value})")


def test_all_of_sqlite_works(site: Site) -> None:
    site.start().sql(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, v, at DEFAULT (datetime('now','localtime')))"
    )
    site.sql("INSERT INTO t(v) VALUES (zeroblob(17 << 20)), (2), (3)")
    assert site.sql("SELECT length(v), length(at) FROM t LIMIT 1") == [[17 << 20, 19]]
    site.sql("CREATE TEMP TABLE doomed AS SELECT 1 id; DELETE FROM t WHERE id IN temp.doomed")
    site.sql("PRAGMA writable_schema=ON; UPDATE sqlite_master SET sql = replace(sql, ' v,', ' w,')")
    assert site.run("""
        db = connect()
        db.create_function("rank", 1, lambda n: n * 10)
        db.execute("CREATE TEMP TRIGGER r AFTER DELETE ON t BEGIN UPDATE t SET w = rank(w); END")
        other = sqlite3.connect(":memory:")
        other.execute("ATTACH 'data/app.db' AS app")
        before = other.execute("SELECT w FROM t").fetchall()
        db.execute("DELETE FROM t WHERE id = 2")
        before, other.execute("SELECT w FROM t").fetchall()
    """) == [[[2], [3]], [[30]]]


def test_only_the_named_places_are_replicated(site: Site) -> None:
    site.flags = ["--database", "data/app.db", "--database", "data/users/*.db"]
    (site.data / "users").mkdir()
    site.start()
    for name in ("app.db", "users/1.db", "users/1.cache", "other.db"):
        site.sql(CREATE, name)
    modes = [
        site.plain("PRAGMA journal_mode", name)
        for name in ("users/1.db", "users/1.cache", "other.db")
    ]
    assert modes == [[["wal"]], [["delete"]], [["delete"]]]
    assert (site.data / "app.db.quorumlite").is_dir()


def test_transactions_that_read_and_then_write_wait_for_each_other(site: Site) -> None:
    site.start().sql(CREATE)
    failures = site.run("""
        def increment(times):
            db, failures = connect(), 0
            while times:
                try:
                    db.execute("BEGIN")
                    ((v,),) = db.execute("SELECT v FROM t").fetchall()
                    db.execute("UPDATE t SET v = ?", (v + 1,))
                    db.execute("COMMIT")
                    times -= 1
                except sqlite3.OperationalError:
                    db.execute("ROLLBACK")
                    failures += 1
            return failures

        from concurrent.futures import ThreadPoolExecutor
        increment(1)
        sum(ThreadPoolExecutor(8).map(increment, [25] * 8))
    """)
    assert site.sql(ROWS) == [[202]]
    # Plain SQLite fails thousands of times here.
    assert failures < 100


def test_a_lock_that_was_taken_for_a_reader_yields_to_a_writer(site: Site) -> None:
    site.start().sql(CREATE)
    assert site.run("""
        a, b = connect(), connect(timeout=0)
        a.executescript("BEGIN; SELECT v FROM t; UPDATE t SET v = 2; COMMIT")
        a.executescript("BEGIN; SELECT v FROM t;")
        b.execute("UPDATE t SET v = 3")
        a.execute("SELECT v FROM t").fetchall()
    """) == [[2]]
    with pytest.raises(RemoteError) as stale:
        site.run("a.execute('UPDATE t SET v = 4')")
    assert stale.value.code == sqlite3.SQLITE_BUSY_SNAPSHOT


def test_a_connection_continues_in_a_forked_child(site: Site) -> None:
    site.start().sql(CREATE)
    assert site.run("""
        db = connect()
        db.execute("INSERT INTO t VALUES (2)")
        if not (child := os.fork()):
            try:
                db.execute("INSERT INTO t VALUES (3)")
                db.close()
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        db.execute("INSERT INTO t VALUES (4)")
        db.execute("SELECT v FROM t").fetchall()
    """) == [[1], [2], [3], [4]]


def test_another_user_is_told_what_to_do(site: Site) -> None:
    require_root()
    site.variables["QUORUMLITE_TIMEOUT"] = "3600"
    site.start().sql(CREATE)
    site.run("db = connect(); db.execute('SELECT * FROM t').fetchall()")
    site.run("""
        if not (child := os.fork()):
            try:
                os.setuid(65534)
                db.execute("SELECT * FROM t")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
    """)
    assert "as the user of the application" in site.errors()


def test_a_failed_commit_leaves_the_connection_usable(site: Site) -> None:
    site.variables["QUORUMLITE_MAX_DATABASE_BYTES"] = str(2 << 20)
    site.start().sql(CREATE)
    for mode in ("WAL", "DELETE"):
        site.run(f"db = connect(); db.executescript('PRAGMA journal_mode = {mode}')")
        with pytest.raises(RemoteError) as full:
            site.run(
                "db.executescript('BEGIN; INSERT INTO t VALUES (randomblob(3 << 20)); COMMIT')"
            )
        assert full.value.code == sqlite3.SQLITE_FULL
        assert "max_database_bytes" in site.errors()
        assert "max_database_bytes" in problem(site.status(), "COMMIT_FAILED")
        assert site.run("db.execute('UPDATE t SET v = v + 1 RETURNING v > 1').fetchall()") == [[1]]
    assert site.sql("PRAGMA integrity_check; " + ROWS) == [["ok"], [3]]


@pytest.mark.slow
def test_the_wal_stays_small_while_writers_never_pause(site: Site) -> None:
    site.start().sql(CREATE)
    largest = site.run("""
        def write(_):
            db, largest = connect(), 0
            for _ in range(60):
                db.execute("UPDATE t SET v = randomblob(100000)")
                largest = max(largest, os.path.getsize("data/app.db-wal"))
            return largest

        from concurrent.futures import ThreadPoolExecutor
        keep = connect()
        max(ThreadPoolExecutor(8).map(write, range(8)))
    """)
    assert largest < 24 << 20


def test_a_database_remembers_its_journal_mode(site: Site) -> None:
    plain_file(site.data / "adopted.db", 1)
    site.start().sql(CREATE)
    site.sql("PRAGMA journal_mode = WAL; " + CREATE, "wal.db")
    site.stop()
    names = ("adopted.db", "app.db", "wal.db")
    modes = [site.start().sql("PRAGMA journal_mode", names[0])]
    modes += [site.sql("PRAGMA journal_mode", name) for name in names[1:]]
    assert modes == [[["delete"]], [["delete"]], [["wal"]]]
    assert [site.plain("PRAGMA journal_mode", name) for name in names] == [[["wal"]]] * 3


def test_plain_sqlite_can_read_an_open_file_but_not_write_it(site: Site) -> None:
    site.start().run(f"db = connect(); db.executescript({CREATE!r})")
    assert site.plain(ROWS) == [[1]]
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        site.plain("INSERT INTO t VALUES (2)")
    site.plain(f"VACUUM INTO '{site.folder / 'copy.db'}'")
    assert site.plain(ROWS, "../copy.db") == [[1]]


@pytest.mark.parametrize("step", ["db.close()", "db.execute('PRAGMA wal_checkpoint')"])
@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_the_file_alone_is_complete_after(site: Site, mode: str, step: str) -> None:
    site.start().run(f"db = connect(); db.executescript('PRAGMA journal_mode = {mode}; {CREATE}')")
    site.run(f"{step}; shutil.copy('data/app.db', 'copy.db')")
    assert site.plain(ROWS, "../copy.db") == [[1]]


def test_the_application_can_delete_rename_and_replace_its_files(site: Site) -> None:
    site.start().sql(CREATE)
    site.run("old = connect(); old.execute('INSERT INTO t VALUES (2)')")
    site.run("os.rename('data/app.db', 'data/renamed.db')")
    assert site.sql("SELECT count(*) FROM sqlite_schema; " + CREATE) == [[0]]
    assert site.sql(ROWS, "renamed.db") == [[1], [2]]
    with pytest.raises(RemoteError, match="disk I/O error"):
        site.run("old.execute('SELECT * FROM t')")
    assert "DATABASE_REPLACED" in site.errors()

    site.run("old.close(); old = connect(); old.execute('INSERT INTO t VALUES (3)')")
    plain_file(site.folder / "new.db", 4)
    site.run("os.replace('new.db', 'data/app.db')")
    assert site.sql(ROWS) == [[4]]
    site.run("old.close(); shutil.copy('data/renamed.db', 'data/app.db')")
    assert site.sql(ROWS) == [[1], [2]]
    site.run("os.remove('data/renamed.db')")
    site.stop()
    site.start()
    assert site.sql(ROWS) == [[1], [2]]
    assert site.sql("SELECT count(*) FROM sqlite_schema", "renamed.db") == [[0]]
    assert not list(site.data.glob("*kept*"))


def test_the_application_can_put_an_earlier_copy_back(site: Site) -> None:
    site.start().sql(CREATE)
    site.run("shutil.copy('data/app.db', 'copy.db'); sql('DELETE FROM t')")
    assert site.run(f"shutil.copy('copy.db', 'data/app.db'); sql({ROWS!r})") == [[1]]
    site.run("os.rename('data/app.db', 'copy.db'); sql('SELECT * FROM sqlite_schema')")
    assert site.run(f"os.replace('copy.db', 'data/app.db'); sql({ROWS!r})") == [[1]]


def test_deleting_the_wal_loses_nothing(site: Site) -> None:
    site.start().run(f"db = connect(); db.executescript({CREATE!r}); os.remove('data/app.db-wal')")
    assert site.sql(ROWS) == [[1]]
    site.run("""
        reader = connect()
        reader.executescript("BEGIN; SELECT * FROM t;")
        db.execute("INSERT INTO t VALUES (2)")
        os.remove("data/app.db-wal")
    """)
    assert site.sql(ROWS) == [[1], [2]]


def test_an_existing_file_is_adopted_and_a_sealed_one_may_be_changed(site: Site) -> None:
    plain_file(site.data / "app.db", 1)
    (site.data / "notes.txt").write_text("not a database")
    site.start().stop()
    assert site.plain("PRAGMA journal_mode") == [["wal"]]
    site.plain("INSERT INTO t VALUES (2)")
    assert site.start().sql("INSERT INTO t VALUES (3); " + ROWS) == [[1], [2], [3]]
    with pytest.raises(RemoteError, match="not a database"):
        site.sql(ROWS, "notes.txt")


@pytest.mark.parametrize("fault", ["overwritten", "damaged"])
def test_without_a_sound_copy_one_database_is_refused(site: Site, fault: str) -> None:
    site.start().sql(CREATE)
    site.sql(CREATE, "other.db")
    site.stop()
    if fault == "overwritten":
        (site.data / "app.db").write_text("not a database")
    else:
        flip_bit(site.data / "app.db", 8191)
    site.start()
    with pytest.raises(RemoteError, match="disk I/O error"):
        site.sql(ROWS)
    assert "no other node has a copy" in site.errors()
    assert "app.db" in problem(site.status(), "DATABASE_ATTENTION")
    assert site.sql("INSERT INTO t VALUES (2); " + ROWS, "other.db") == [[1], [2]]
    if fault == "overwritten":
        assert (site.data / "app.db").read_text() == "not a database"


def test_damage_to_the_checksums_is_repaired_without_another_copy(site: Site) -> None:
    site.start().run(f"db = connect(); db.executescript({CREATE!r} + '; PRAGMA wal_checkpoint')")
    (checksums,) = site.node.glob("databases/*.checksums")
    for offset in range(0, checksums.stat().st_size, 8):
        flip_bit(checksums, offset)
    assert site.sql("INSERT INTO t VALUES (2); " + ROWS) == [[1], [2]]


def test_a_damaged_page_is_repaired_from_the_wal(site: Site) -> None:
    site.start().run(f"db = connect(); db.executescript('PRAGMA journal_mode = WAL; {CREATE}')")
    site.run("db.executescript('PRAGMA wal_checkpoint')")
    flip_bit(site.data / "app.db", 8191)
    assert site.sql(ROWS) == site.plain(ROWS) == [[1]]


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.slow
def test_idle_databases_keep_half_of_the_descriptors_at_most(site: Site) -> None:
    site.launcher = ["sh", "-c", 'ulimit -n 1000 && exec "$@"', "sh"]
    site.start().run("for n in range(120): sql('CREATE TABLE t(v)', f'{n}.db')")
    assert site.process
    descriptors = Path(f"/proc/{site.process.pid}/fd")

    def open_databases() -> int:
        return sum(os.path.realpath(link).endswith(".db") for link in descriptors.iterdir())

    eventually(lambda: len(list(site.data.glob("*.db-wal"))) == open_databases())
    assert len(list(descriptors.iterdir())) <= 500
    # Each has five descriptors, and the node needs some itself.
    assert open_databases() >= 85
