"""`run` on three machines. The simulation injects the faults that need timing."""

import contextlib
import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from harness import HANG, until
from machines import TOOL, eventually
from problems import problem
from sites import RemoteError, Site, flip_bit, start
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")

ROWS = "SELECT v FROM t"
CREATE = "CREATE TABLE t(v); INSERT INTO t VALUES (1)"
COMMIT_UNKNOWN = 25610


@pytest.fixture
def three(tmp_path: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(tmp_path, MAX_LOG_BYTES=str(1 << 20))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path / "other")


def test_databases_appear_change_and_disappear_on_every_machine(three: list[Site]) -> None:
    a, b, c = start(three)
    a.run("os.makedirs('data/users/7')")
    a.sql(CREATE, "users/7/store.db")
    for value, site in enumerate([b, c, a], 2):
        eventually((site.data / "users/7/store.db").exists)
        rows = site.sql(f"INSERT INTO t VALUES ({value}); {ROWS}", "users/7/store.db")
        assert rows == [[n] for n in range(1, value + 1)]
    b.run("shutil.rmtree('data/users/7')")
    eventually(lambda: not any((site.data / "users/7/store.db").exists() for site in three))
    assert list((a.node / "databases/dropped").glob("*/store.db"))


def test_no_instance_starts_before_the_existing_files_are_adopted(three: list[Site]) -> None:
    a, b, c = three
    for name in ("large.db", "small.db"):
        with contextlib.closing(sqlite3.connect(a.data / name)) as db:
            db.executescript(CREATE)
    a.plain("CREATE TABLE ballast AS SELECT randomblob(20 << 20)", "large.db")
    for site in three:
        site.spawn()
        site.send(f"sql({ROWS!r}, 'small.db')")
    assert [site.wait().receive() for site in (b, c, a)] == [[[1]]] * 3


@pytest.mark.skipif(sys.platform != "linux", reason="mounts a file system")
def test_a_machine_with_a_full_disk_stops_serving_and_recovers(three: list[Site]) -> None:
    a, b, _ = three
    for site in three:
        site.flags += ["--database", "volume/"]
        (site.folder / "volume").mkdir()
    volume, name = b.folder / "volume", "../volume/app.db"
    if subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=100m", "tmpfs", volume], check=False
    ).returncode:
        skip_without("the right to mount a file system")
    try:
        start(three)[0].sql(CREATE, name)
        b.until_plain(ROWS, [[1]], name)
        with contextlib.suppress(OSError), open(volume / "filler", "wb", buffering=0) as filler:
            while filler.write(bytes(1 << 16)):
                pass
        for _ in range(20):
            a.sql("INSERT INTO t VALUES (randomblob(20000))", name)
        eventually(lambda: "is full" in (b.status()["not_serving"] or ""))
        assert "is full" in problem(b.status(), "DATABASE_ATTENTION")
        (volume / "filler").unlink()
        b.until_plain("SELECT count(*) FROM t", [[21]], name)
        eventually(lambda: not b.status()["not_serving"])
    finally:
        b.kill()
        subprocess.run(["umount", "--lazy", volume], check=True)


@pytest.mark.slow
def test_a_returning_machine_catches_up_although_readers_never_end(three: list[Site]) -> None:
    a, b, c = start(three)
    for name in ("app.db", "dropped.db", "unchanged.db"):
        a.sql(CREATE, name)
    c.until_plain(ROWS, [[1]], "unchanged.db")
    c.kill()
    a.run("os.remove('data/dropped.db')")
    eventually(lambda: not (b.data / "dropped.db").exists())
    for site in (a, b):
        site.run("reader = connect(); reader.executescript('BEGIN; SELECT * FROM t;')")
    a.sql(CREATE, "new.db")
    applied = a.status()["applied_index"]
    for _ in range(4):
        a.sql("INSERT INTO t VALUES (randomblob(3 << 20))")
    eventually(lambda: all(site.status()["purged_index"] > applied for site in (a, b)))
    assert c.start().sql("PRAGMA integrity_check; SELECT count(*) FROM t") == [["ok"], [5]]
    assert (c.sql(ROWS, "new.db"), c.sql(ROWS, "unchanged.db")) == ([[1]], [[1]])
    assert not (c.data / "dropped.db").exists()
    assert not list(c.data.glob("*kept*"))
    assert a.run("reader.execute('SELECT v FROM t').fetchall()") == [[1]]


def test_a_member_repairs_its_files_and_keeps_a_changed_one(three: list[Site]) -> None:
    a, b, _ = start(three)
    names = ["damaged.db", "changed.db", "deleted.db"]
    for name in names:
        a.sql(CREATE, name)
    b.until_plain(ROWS, [[1]], "deleted.db")
    b.stop()
    flip_bit(b.data / "damaged.db", 8191)
    b.plain("INSERT INTO t VALUES (2)", "changed.db")
    (b.data / "deleted.db").unlink()
    b.spawn()
    eventually(lambda: "waits until you choose" in b.errors())
    b.tool("reject", b.node)
    b.wait()
    assert [site.sql(ROWS, name) for name in names for site in (a, b)] == [[[1]]] * 6
    (kept,) = b.data.glob("changed.db.kept-*.quorumlite")
    assert b.plain(ROWS, kept.name) == [[1], [2]]
    assert kept.name in problem(b.status(), "DATABASE_ATTENTION")


def test_a_missing_volume_or_data_directory_drops_nothing(three: list[Site]) -> None:
    for site in three:
        site.flags += ["--database", "volume/"]
        (site.folder / "volume").mkdir()
    a, b, c = start(three)
    a.sql(CREATE, "../volume/app.db")
    a.run("os.rename('volume', 'unmounted'); os.mkdir('volume')")
    assert a.sql(ROWS, "../volume/app.db") == [[1]]
    a.run("db = connect('../volume/app.db', timeout=1); db.execute('SELECT * FROM t').fetchall()")
    shutil.rmtree(a.node / "state")
    (a.folder / "volume/app.db").unlink()
    a.send("db.execute('INSERT INTO t VALUES (1)')")
    a._line()
    assert [site.sql("SELECT DISTINCT v FROM t", "../volume/app.db") for site in (b, c)] == [
        [[1]]
    ] * 2


def test_a_busy_handler_that_sleeps_by_itself_gets_the_lock_from_a_busy_node(
    three: list[Site],
) -> None:
    """Rails installs such a handler. Its connection is not in the lock's queue while it sleeps."""
    a, b, _ = start(three)
    a.sql(CREATE)
    b.run("import apsw, time; from quorumlite import _quorumlite")
    b.run("db = connect(); db.execute('BEGIN IMMEDIATE')")
    a.send("db = connect()\nwhile True: db.execute('UPDATE t SET v = v + 1')")
    b.run("""
        loader = apsw.Connection(":memory:")
        loader.enable_load_extension(True)
        loader.load_extension(_quorumlite.__file__)
        waiter = apsw.Connection("data/app.db")
        assert waiter.open_vfs == "quorumlite"
        def handle_busy(count):
            db.rollback()
            time.sleep(0.2)
            return count < 20
        waiter.set_busy_handler(handle_busy)
        waiter.execute("BEGIN IMMEDIATE; INSERT INTO t VALUES (0); COMMIT")
    """)
    assert b.sql("SELECT count(*) FROM t") == [[2]]


def test_a_commit_without_a_majority_has_a_code_of_its_own(three: list[Site]) -> None:
    for site in three:
        site.variables["QUORUMLITE_TIMEOUT"] = "5"
    a, b, c = start(three)
    a.sql(CREATE)
    a.run("db = connect(); db.executescript('BEGIN; INSERT INTO t VALUES (2);')")
    a.tool("transfer", a.node, "n1")
    for site in (b, c):
        site.signal(signal.SIGSTOP)
    with pytest.raises(RemoteError) as unknown:
        a.run("db.execute('COMMIT')")
    assert unknown.value.code == COMMIT_UNKNOWN
    assert "may still be applied" in a.errors()
    for site in (b, c):
        site.signal(signal.SIGCONT)
    # Until there is a leader, new statements fail at once.
    until(lambda: a.status()["leader_id"])
    rows = a.run("db.execute('INSERT INTO t VALUES (3)'); db.execute('SELECT v FROM t').fetchall()")
    assert rows in ([[1], [3]], [[1], [2], [3]])
    assert b.sql(ROWS) == rows


def test_a_replaced_instance_cannot_commit(three: list[Site]) -> None:
    for site in three:
        site.flags[-1] = "one"
        site.spawn()
    active = eventually(
        lambda: next((it for it in three if "active: " in it.errors()), None)
    ).wait()
    active.sql(CREATE)
    variables = active.run("{k: v for k, v in os.environ.items() if 'QUORUM' in k or 'PATH' in k}")
    # A process of that instance which has survived the move.
    program = (
        "import sqlite3; input(); sqlite3.connect('data/app.db').executescript('DELETE FROM t')"
    )
    survivor = subprocess.Popen(
        [sys.executable, "-u", "-c", f"print(); {program}"],
        cwd=active.folder,
        env=variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert survivor.stdout
    assert survivor.stdout.readline()
    target = next(site for site in three if site is not active)
    active.tool("move", active.node, target.folder.name)
    target.wait()
    assert "INSTANCE_REPLACED" in survivor.communicate("\n", HANG)[1]
    assert target.sql(ROWS) == [[1]]


def test_a_dial_out_replica_copies_follows_and_commits(three: list[Site], site: Site) -> None:
    a, *_ = start(three)
    a.sql(CREATE + "; CREATE TABLE large AS SELECT randomblob(3 << 20)")
    site.variables |= {
        "QUORUMLITE_ROLE": "learner",
        "QUORUMLITE_JOIN": a.variables["QUORUMLITE_LISTEN"],
    }
    assert site.start().sql("INSERT INTO t VALUES (2); " + ROWS) == [[1], [2]]
    assert a.sql("INSERT INTO t VALUES (3); " + ROWS) == site.sql(ROWS) == [[1], [2], [3]]
    # It has no fence, so it cannot drop a database for everybody.
    site.run("os.remove('data/app.db')")
    assert site.sql(ROWS) == a.sql(ROWS) == [[1], [2], [3]]


def test_transactions_continue_when_another_process_takes_the_node_over(site: Site) -> None:
    owner = Site(site.folder / "owner")
    owner.folder, owner.flags = site.folder, site.flags
    try:
        owner.start().sql(CREATE)
        site.start().run("db = connect(); db.executescript('BEGIN; INSERT INTO t VALUES (2);')")
        site.run("reader = connect(); reader.executescript('BEGIN; SELECT * FROM t;')")
    finally:
        owner.kill()
    assert site.run("db.execute('COMMIT'); reader.execute('SELECT v FROM t').fetchall()") == [[1]]
    assert site.sql(ROWS) == [[1], [2]]


def test_one_database_or_all_are_restored_to_an_earlier_point(site: Site, tmp_path: Path) -> None:
    backups = tmp_path / "backups"
    site.start().sql(CREATE + "; CREATE TABLE large AS SELECT randomblob(3 << 20)")
    site.stop()
    site.variables["QUORUMLITE_BACKUPS"] = str(backups)
    site.start()
    eventually(lambda: site.status()["backup_index"])
    site.sql(CREATE, "later.db")
    site.sql("INSERT INTO t VALUES (2); INSERT INTO large VALUES (randomblob(3 << 20))")
    index = site.status()["applied_index"]
    site.sql("DELETE FROM t")
    site.run("os.remove('data/later.db')")
    site.stop()

    site.tool("restore", backups, "one.db", "--database", "app.db", "--to-index", index)
    assert site.plain(ROWS, "../one.db") == [[1], [2]]
    assert site.plain("PRAGMA integrity_check", "../one.db") == [["ok"]]
    assert json.loads(site.tool("verify", "--json", backups))["ok"]
    (tmp_path / "stale-wal").touch()
    for file, error in [("x", b"there was no database"), ("stale", b"stale-wal already exists")]:
        command = [*TOOL, "restore", backups, tmp_path / file, "--database", "later.db"]
        assert error in subprocess.run(command, capture_output=True, check=False).stderr

    shutil.rmtree(site.node)
    del site.variables["QUORUMLITE_BACKUPS"]
    site.variables["QUORUMLITE_NODE_ID"] = "restored"
    command = [*TOOL, "restore", backups, site.node, "--to-index", str(index)]
    subprocess.run(command, env=os.environ | site.variables, check=True)
    # The file that is still there has a later commit than the restored database.
    site.spawn()
    eventually(lambda: "waits until you choose" in site.errors())
    site.tool("reject", site.node)
    assert site.wait().sql("INSERT INTO t VALUES (3); " + ROWS) == [[1], [2], [3]]
    assert site.sql(ROWS, "later.db") == [[1]]
    assert len(list(site.data.glob("app.db.kept-*.quorumlite"))) == 1
