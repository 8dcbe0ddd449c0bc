"""`quorumlite run` with one command and a standalone node."""

import os
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from harness import HANG

TOOL = [sys.executable, "-m", "quorumlite"]
RUN = [*TOOL, "run", "--database", "app.db", "--"]
INSERT = (
    "import sqlite3; sqlite3.connect('app.db')"
    ".executescript('CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES (1)').connection.close()"
)
unix = pytest.mark.skipif(os.name == "nt", reason="needs signals")


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "a cache"))


def call(*command: str, status: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False)
    assert done.returncode == status, done.stderr
    return done


def plain_count() -> int:
    with closing(sqlite3.connect("app.db")) as db:
        return int(db.execute("SELECT count(*) FROM t").fetchone()[0])


def test_a_file_is_adopted_and_stays_plain(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    call(sys.executable, "-c", INSERT)
    Path("sitecustomize.py").write_text("import sys; sys.customized = True")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    script = f"{INSERT}; import sys; assert sys.customized; sys.exit(7)"
    assert "warning" not in call(*RUN, sys.executable, "-c", script, status=7).stderr
    assert plain_count() == 2
    with quorumlite.open("app.db.quorumlite") as node:
        node.execute("INSERT INTO t SELECT * FROM t")
    assert plain_count() == 4


def test_a_backup_command_that_locks_and_copies_the_file_gets_every_commit() -> None:
    backup = (
        "import shutil, sqlite3; db = sqlite3.connect('app.db'); db.execute('BEGIN IMMEDIATE');"
        "shutil.copy('app.db', 'copy.db')"
    )
    application = (
        "import sqlite3, subprocess, sys; db = sqlite3.connect('app.db');"
        "db.executescript('CREATE TABLE t(v); INSERT INTO t VALUES (1)');"
        f"subprocess.run([sys.executable, '-c', {backup!r}], check=True)"
    )
    call(*RUN, sys.executable, "-c", application)
    with closing(sqlite3.connect("copy.db")) as copy:
        assert copy.execute("SELECT v FROM t").fetchall() == [(1,)]


@pytest.mark.parametrize("journal_mode", ["delete", "wal"])
def test_a_backup_is_copied_back_after_a_commit_that_filled_the_wal(journal_mode: str) -> None:
    application = f"""
import shutil, sqlite3
def execute(script):
    sqlite3.connect("app.db").executescript(script).connection.close()
execute("PRAGMA journal_mode = {journal_mode}; CREATE TABLE t(v); INSERT INTO t VALUES (1)")
execute("VACUUM INTO 'backup'")
execute("INSERT INTO t VALUES (randomblob(10000000))")
shutil.copyfile("backup", "app.db")
execute("INSERT INTO t VALUES (2)")
"""
    call(*RUN, sys.executable, "-c", application)
    assert plain_count() == 2


def test_a_misspelled_variable_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORUMLITE_PORT", "set by Kubernetes")
    call(*RUN, sys.executable, "-c", "")
    monkeypatch.setenv("QUORUMLITE_BACKUP", "store")
    assert "mean QUORUMLITE_BACKUPS?" in call(*RUN, sys.executable, "-c", "", status=2).stderr


def test_failing_backups_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("file").touch()
    monkeypatch.setenv("QUORUMLITE_BACKUPS", "file/store")
    script = f"import faulthandler as f; f.dump_traceback_later({HANG}, exit=1); {INSERT}; input()"
    command, pipe = [*RUN, sys.executable, "-c", script], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stderr=pipe, text=True) as process:
        assert any("the backups need attention" in line for line in process.stderr)
        process.communicate("\n")


def test_the_tool_names_the_directory_of_a_file() -> None:
    call(*RUN, sys.executable, "-c", INSERT)
    assert "use app.db.quorumlite" in call(*TOOL, "status", "app.db", status=2).stderr


@unix
@pytest.mark.parametrize(("trap", "status"), [("trap 'exit 9' TERM", 9), (":", -signal.SIGTERM)])
def test_run_forwards_signals(trap: str, status: int) -> None:
    script = f"{trap}; echo; while :; do sleep 0.05; done"
    with subprocess.Popen([*RUN, "sh", "-c", script], stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.terminate()
        assert process.wait(HANG) == status
