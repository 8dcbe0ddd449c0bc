"""Several processes on one directory, inherited connections, and nodes that linger."""

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check
from quorumlite import dbapi2
from skips import import_or_skip

needs_fork = pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
needs_sigstop = pytest.mark.skipif(sys.platform == "win32", reason="this system has no SIGSTOP")
# Python warns of every fork in a process with threads.
QUIET = ("-W", "ignore::DeprecationWarning")

BUSY_OWNER = """
import os, sys, quorumlite
node = quorumlite.open(sys.argv[1])
node.execute("CREATE TABLE t(a)")
sys.setswitchinterval(1000)
print(os.getpid(), flush=True)
while True: pass
"""


def test_a_busy_owner_serves_clients_which_take_over_from_it(tmp_path: Path) -> None:
    command = [sys.executable, "-c", BUSY_OWNER, tmp_path]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as owner:
        try:
            assert owner.stdout
            pid = int(owner.stdout.readline())
            with pytest.raises(quorumlite.ConfigError) as refused:
                quorumlite.open(tmp_path, exclusive=True)
            assert refused.value.code == "CONFIG_IN_USE"
            with quorumlite.open(tmp_path) as node, closing(dbapi2.connect(node)) as db:
                assert (node.is_owner, node.status().owner_pid) == (False, pid)
                with db:
                    db.execute("INSERT INTO t VALUES (1)")
                db.create_function("twice", 1, lambda a: 2 * a, deterministic=True)
                assert db.execute("SELECT twice(a) FROM t").fetchall() == [(2,)]
                owner.kill()
                owner.wait()
                with db:
                    db.execute("INSERT INTO t VALUES (twice(2))")
                assert node.query("SELECT a FROM t") == [(1,), (4,)]
                assert node.status().owner_pid == os.getpid()
        finally:
            owner.kill()


@pytest.fixture
def owner(tmp_path: Path) -> Iterator[int]:
    """The ID of an idle process that owns ``tmp_path``."""
    command = [sys.executable, "-c", BUSY_OWNER.replace("while True: pass", "input()"), tmp_path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        yield int(process.stdout.readline())
        process.kill()


@contextmanager
def suspended(pid: int) -> Iterator[None]:
    # For 0.1 s after its commit, a connection can take the write lock without the owner.
    time.sleep(0.2)
    os.kill(pid, signal.SIGSTOP)
    os.waitpid(pid, os.WUNTRACED)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@needs_sigstop
@pytest.mark.parametrize(
    ("before", "during", "code", "rows"),
    [
        (["INSERT INTO t VALUES (0)"], "INSERT INTO t VALUES (1)", "TIMEOUT", 1),
        (["BEGIN", "INSERT INTO t VALUES (1)"], "COMMIT", "TIMEOUT_MAYBE_APPLIED", 1),
        # More than the socket's buffer holds, so the owner never gets the whole commit.
        (["BEGIN", "INSERT INTO t VALUES (randomblob(900000))"], "COMMIT", "TIMEOUT", 0),
    ],
)
def test_a_session_times_out_while_the_owner_is_suspended(
    tmp_path: Path, owner: int, before: list[str], during: str, code: str, rows: int
) -> None:
    with quorumlite.open(tmp_path, timeout=HANG) as node, node.session(timeout=1) as session:
        for sql in before:
            session.execute(sql)
        with suspended(owner), pytest.raises(quorumlite.Error) as failed:
            session.execute(during)
        assert failed.value.code == code
        session.execute("INSERT INTO t VALUES (2)")
        assert node.query("SELECT count(*) FROM t") == [(rows + 1,)]


@needs_sigstop
def test_a_driver_times_out_while_the_owner_is_suspended(tmp_path: Path, owner: int) -> None:
    with closing(dbapi2.connect(tmp_path, isolation_level=None, node_timeout=1)) as db:
        db.execute("PRAGMA journal_mode = WAL")
        db.execute("INSERT INTO t VALUES (0)")
        with suspended(owner), pytest.raises(sqlite3.OperationalError):
            db.execute("INSERT INTO t VALUES (1)")
        assert db.execute("PRAGMA wal_checkpoint").fetchone()[0] == 0
        db.execute("INSERT INTO t VALUES (2)")
        assert db.execute("SELECT a FROM t").fetchall() == [(0,), (2,)]


@pytest.mark.skipif(sys.platform == "win32", reason="an owner does not linger there")
def test_short_connections_do_not_restart_the_node(tmp_path: Path) -> None:
    # Every start begins a new term.
    terms = set()
    for _ in range(3):
        with closing(dbapi2.connect(tmp_path)) as db:
            db.execute("CREATE TABLE IF NOT EXISTS t(a)")
            with quorumlite.open(tmp_path) as node:
                terms.add(node.status().term)
    assert len(terms) == 1


def test_a_directory_can_be_deleted_and_created_again(tmp_path: Path) -> None:
    for _ in range(3):
        with closing(dbapi2.connect(tmp_path / "n")) as db:
            assert db.execute("SELECT name FROM sqlite_schema").fetchall() == []
            db.execute("CREATE TABLE t(a)")
        shutil.rmtree(tmp_path / "n")


# Outside the quick suite, because it measures time: a node lingers for two seconds.
@pytest.mark.slow
def test_a_lingering_node_does_not_delay_exit(run_python: RunPython) -> None:
    script = """
        import time
        from quorumlite import dbapi2
        dbapi2.connect("n").close()
        print(time.time())
    """
    closed_at = float(check(run_python(script)))
    assert time.time() - closed_at < 1.9


@needs_fork
def test_a_child_can_own_a_node_that_lingered_in_its_parent(run_python: RunPython) -> None:
    script = """
        import os, quorumlite
        from quorumlite import dbapi2
        dbapi2.connect("n").close()
        if os.fork() == 0:
            with quorumlite.open("n") as node:
                print(node.is_owner, flush=True)
            os._exit(0)
        os.wait()
    """
    assert check(run_python(script, options=QUIET)) == "True\n"


@needs_fork
def test_an_inherited_connection_continues(run_python: RunPython) -> None:
    script = """
        import os
        from quorumlite import dbapi2
        db = dbapi2.connect("n", timeout=7)
        db.executescript("CREATE TABLE t(a); PRAGMA foreign_keys = ON")
        db.create_function("twice", 1, lambda a: 2 * a, deterministic=True)
        if os.fork() == 0:
            os.mkdir("elsewhere")
            os.chdir("elsewhere")
            for name in ("busy_timeout", "foreign_keys"):
                print(*db.execute(f"PRAGMA {name}").fetchone(), flush=True)
            with db:
                db.execute("INSERT INTO t VALUES (twice(2))")
            db.close()
            os._exit(0)
        os.wait()
        print(*db.execute("SELECT a FROM t").fetchone())
        db.close()
    """
    assert check(run_python(script, options=QUIET)).split() == ["7000", "1", "4"]


@needs_fork
def test_forked_workers_use_an_inherited_engine(run_python: RunPython) -> None:
    import_or_skip("sqlalchemy")
    script = """
        import multiprocessing, sqlalchemy
        engine = sqlalchemy.create_engine("sqlite+quorumlite:///n")

        def run(sql):
            with engine.begin() as connection:
                connection.exec_driver_sql(sql)

        run("CREATE TABLE t(a)")
        with multiprocessing.get_context("fork").Pool(2) as pool:
            pool.map(run, [f"INSERT INTO t VALUES ({i})" for i in range(10)])
        with engine.connect() as connection:
            print(connection.exec_driver_sql("SELECT sum(a) FROM t").scalar())
    """
    assert check(run_python(script, options=QUIET)) == "45\n"
