"""`quorumlite.install`, `quorumlite run` and `quorumlite eject`."""

from __future__ import annotations

import os
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, find_free_port

TOOL = [sys.executable, "-m", "quorumlite"]
RUN = [*TOOL, "run", "--database", "app.db", "--"]
INSERT = (
    "import sqlite3; sqlite3.connect('app.db')"
    ".executescript('CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES (1)').connection.close()"
)
unix = pytest.mark.skipif(os.name == "nt", reason="needs signals, fork or symbolic links")


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "a cache"))


def call(*command: str, status: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False)
    assert done.returncode == status, done.stderr
    return done


def plain_count(file: str = "app.db") -> int:
    with closing(sqlite3.connect(file)) as db:
        return int(db.execute("SELECT count(*) FROM t").fetchone()[0])


def check_replicated(done: subprocess.CompletedProcess[str], count: int) -> None:
    assert done.returncode == 0, done.stderr
    assert "quorumlite: redirected" in done.stderr
    assert "warning:" not in done.stderr
    assert Path("app.db").read_bytes() == b""
    with quorumlite.open("app.db.quorumlite") as node:
        assert node.query("SELECT count(*) FROM t")[0][0] == count


@unix
def test_every_name_of_the_file_is_redirected(run_python: RunPython) -> None:
    script = """
        import os, pathlib, subprocess, sys, unittest, quorumlite
        quorumlite.install("app.db")
        from sqlite3.dbapi2 import connect
        raises = unittest.TestCase().assertRaisesRegex
        raises(Exception, "unable to open", connect, "file:app.db?mode=rw", uri=True)
        os.symlink("app.db", "link.db")
        for name in "link.db", "other.db", "file:app.db?mode=memory":
            connect(name, uri=True).execute("CREATE TABLE t(v)")
        subprocess.run([sys.executable, "-c", sys.argv[1]], check=True)
        if os.fork() == 0:
            exec(sys.argv[1])
            os._exit(0)
        os.wait()
        path = pathlib.Path("app.db").absolute()
        os.mkdir("sub")
        os.chdir("sub")
        for name in path, bytes(path), path.as_uri(), "../app.db", "file:../%61pp.db?mode=rw":
            with connect(database=name, uri=True) as db:
                db.execute("INSERT INTO t VALUES (1)")
            db.close()
        raises(Exception, "no such table", connect("app.db").execute, "SELECT * FROM t")
        reader = connect("file:../app.db?mode=ro", uri=True)
        raises(Exception, "readonly", reader.execute, "DELETE FROM t")
    """
    check_replicated(run_python(script, INSERT), 7)
    assert plain_count("other.db") == 0


def test_subclasses_work_for_both_kinds_of_file(run_python: RunPython) -> None:
    script = """
        import sqlite3, quorumlite
        class Early(sqlite3.Connection): pass
        quorumlite.install("app.db")

        class Cursor(sqlite3.Cursor):
            def execute(self, sql):
                return sqlite3.Cursor.execute(self, sql.replace("%s", "1"))

        class Late(sqlite3.Connection):
            def __init__(self, *args, **kwargs):
                sqlite3.Connection.__init__(self, *args, **kwargs)
            def cursor(self):
                return super().cursor(Cursor)

        for name in "app.db", "other.db":
            late, early = sqlite3.connect(name, factory=Late), sqlite3.connect(name, factory=Early)
            assert isinstance(late, Late) and isinstance(early, Early)
            assert not isinstance(early, Late)
            late.cursor().execute("CREATE TABLE t AS SELECT %s AS v")
            assert list(late.cursor().execute("SELECT v + %s FROM t")) == [(2,)]
            for db in late, early, Late(name), sqlite3.Connection(name), sqlite3.connect(name):
                assert isinstance(db, sqlite3.Connection)
                assert isinstance(db.cursor(), sqlite3.Cursor)
                with db:
                    Cursor(db).execute("INSERT INTO t VALUES (%s)")
        sqlite3.connect("app.db").backup(sqlite3.connect("copy.db"))
    """
    check_replicated(run_python(script), 6)
    assert plain_count("other.db") == plain_count("copy.db") == 6


@pytest.mark.slow
def test_libraries_keep_their_own_sqlite_backends(run_python: RunPython) -> None:
    script = """
        import quorumlite
        quorumlite.install("app.db")
        import django.conf, django.db, sqlalchemy
        with sqlalchemy.create_engine("sqlite:///app.db").begin() as db:
            db.exec_driver_sql("CREATE TABLE t AS SELECT 1 AS v")
        default = {"ENGINE": "django.db.backends.sqlite3", "NAME": "app.db"}
        django.conf.settings.configure(DATABASES={"default": default})
        django.db.connection.cursor().execute("INSERT INTO t VALUES (%s)", [2])
    """
    check_replicated(run_python(script), 2)


def test_run_and_eject(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    call(sys.executable, "-c", INSERT)
    Path("sitecustomize.py").write_text("import sys; sys.customized = True")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    script = f"{INSERT}; import sys; assert sys.customized; sys.exit(7)"
    assert "warning" not in call(*RUN, sys.executable, "-c", script, status=7).stderr
    assert plain_count() == 1
    with quorumlite.open("app.db.quorumlite"):
        assert "stop the application" in call(*TOOL, "eject", "app.db", status=2).stderr
    call(*TOOL, "eject", "app.db")
    assert (plain_count(), plain_count("app.db.ejected/app.db")) == (2, 1)
    assert not Path("app.db.quorumlite").exists()


def test_eject_refuses_a_node_that_never_started() -> None:
    peers = [f"127.0.0.1:{find_free_port()}" for _ in range(3)]
    with pytest.raises(quorumlite.Error, match="peers"):
        quorumlite.open("app.db.quorumlite", listen=peers[0], peers=peers, timeout=1)
    assert "nothing to eject" in call(*TOOL, "eject", "app.db", status=2).stderr


def test_eject_keeps_plain_writes_and_wal_mode() -> None:
    def plain(sql: str) -> object:
        with closing(sqlite3.connect("app.db")) as db, db:
            return db.execute(sql).fetchall()

    plain("PRAGMA journal_mode = WAL")
    plain("CREATE TABLE t(v)")
    call(*RUN, sys.executable, "-c", INSERT)
    plain("INSERT INTO t VALUES (2)")
    assert "not replicated" in call(*TOOL, "eject", "app.db", status=2).stderr
    assert plain("DELETE FROM t RETURNING v") == [(2,)]
    call(*TOOL, "eject", "app.db")
    assert plain("SELECT * FROM t, pragma_journal_mode") == [(1, "wal")]


def test_warnings(run_python: RunPython) -> None:
    unused = run_python("import quorumlite; quorumlite.install('app.db')")
    assert "app.db has not been redirected" in unused.stderr
    isolated = call(*RUN, sys.executable, "-I", "-c", INSERT)
    assert "app.db has not been redirected" in isolated.stderr
    assert "app.db was written as a plain SQLite file" in isolated.stderr


def test_a_misspelled_variable_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLITE_PORT", "set by Kubernetes")
    call(*RUN, "no-such-program", status=127)
    monkeypatch.setenv("QUORUMLITE_BACKUP", "store")
    assert "mean QUORUMLITE_BACKUPS?" in call(*RUN, "no-such-program", status=2).stderr


def test_failing_backups_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("file").touch()
    monkeypatch.setenv("QUORUMLITE_BACKUPS", "file/store")
    script = f"import faulthandler as f; f.dump_traceback_later({HANG}, exit=1); {INSERT}; input()"
    command, pipe = [*RUN, sys.executable, "-c", script], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stderr=pipe, text=True) as process:
        assert any("app.db: backups are failing" in line for line in process.stderr)
        process.communicate("\n")


def test_the_tool_names_the_directory_of_a_redirected_file() -> None:
    call(*RUN, sys.executable, "-c", INSERT)
    assert "use app.db.quorumlite" in call(*TOOL, "status", "app.db", status=2).stderr


def test_databases_cannot_share_an_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLITE_DATABASES", "first.db")
    monkeypatch.setenv("QUORUMLITE_LISTEN", "127.0.0.1:0")
    assert "QUORUMLITE_2_LISTEN" in call(*RUN, "no-such-program", status=2).stderr
    monkeypatch.setenv("QUORUMLITE_2_LISTEN", "127.0.0.1:0")
    call(*RUN, "no-such-program", status=127)


@unix
@pytest.mark.parametrize(("trap", "status"), [("trap 'exit 9' TERM", 9), (":", -signal.SIGTERM)])
def test_run_forwards_signals(trap: str, status: int) -> None:
    script = f"{trap}; echo; while :; do sleep 0.05; done"
    with subprocess.Popen([*RUN, "sh", "-c", script], stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.terminate()
        assert process.wait(HANG) == status


@pytest.mark.slow
def test_a_member_votes_without_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    first = f"127.0.0.1:{find_free_port()}"
    script = f"import time; input('\\n'); {INSERT}; time.sleep(3); input('\\n')"
    with quorumlite.open("first", listen=first) as node, monkeypatch.context() as environment:
        node.execute("CREATE TABLE t(v)")
        environment.setenv("QUORUMLITE_LISTEN", f"127.0.0.1:{find_free_port()}")
        environment.setenv("QUORUMLITE_PEERS", first)  # With join, it would wait for a third.
        script = f"import quorumlite; quorumlite.install('app.db'); {script}"
        command, pipe = [sys.executable, "-c", script], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0) as process:
            for _ in range(2):
                process.stdout.readline()
                assert Path("app.db").exists()
                assert [member.role for member in node.members()] == ["voter", "voter"]
                node.execute("INSERT INTO t VALUES (2)")
                process.stdin.write(b"\n")
    assert "--force" in call(*TOOL, "eject", "app.db", status=2).stderr
    call(*TOOL, "eject", "--force", "app.db")
    assert plain_count() == 3
