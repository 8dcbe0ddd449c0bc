"""Under `quorumlite run`, a connection reuses the descriptors of one that has closed.

PHP and Django open a connection for each request. The application must not be able to tell.
"""

import subprocess
import sys
from pathlib import Path

import pytest
from harness import HANG
from machines import TOOL

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="lists descriptors in /proc")

PREAMBLE = """
import os, sqlite3, subprocess, sys
from contextlib import closing, suppress

def request(sql):
    with closing(sqlite3.connect("app.db", isolation_level=None)) as connection:
        return connection.execute(sql).fetchall()

def sockets():
    found = set()
    for number in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            found.add(os.readlink(f"/proc/self/fd/{number}"))
    return {target for target in found if target.startswith("socket:")}

inherited = sockets()
request("CREATE TABLE t(v)")
request("INSERT INTO t VALUES (1)")
"""


@pytest.fixture(autouse=True)
def in_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def run(program: str) -> None:
    command = [*TOOL, "run", "--database", "app.db", "--", sys.executable, "-c", PREAMBLE + program]
    done = subprocess.run(command, capture_output=True, text=True, timeout=HANG, check=False)
    assert done.returncode == 0, done.stderr


def test_requests_share_one_link_and_see_the_commits_of_other_processes() -> None:
    run("""
first = sockets() - inherited
assert first
insert = "import sqlite3; sqlite3.connect('app.db').executescript('INSERT INTO t VALUES (1)')"
for count in range(2, 6):
    subprocess.run([sys.executable, "-c", insert], check=True)
    assert request("SELECT count(*) FROM t") == [(count,)]
assert sockets() - inherited == first
""")


def test_a_closed_connection_leaves_no_transaction_and_no_lock_behind() -> None:
    run("""
def has_locks():
    for number in os.listdir("/proc/self/fdinfo"):
        with suppress(FileNotFoundError), open(f"/proc/self/fdinfo/{number}") as info:
            if "app.db-" in os.readlink(f"/proc/self/fd/{number}") and "lock:" in info.read():
                return True
    return False

with closing(sqlite3.connect("app.db")) as connection:
    connection.execute("INSERT INTO t VALUES (2)")
    assert has_locks()
assert not has_locks()
assert request("SELECT v FROM t") == [(1,)]
request("INSERT INTO t VALUES (3)")
assert request("PRAGMA wal_checkpoint(TRUNCATE)")[0][0] == 0
""")


@pytest.mark.parametrize("suffixes", [["-shm"], ["-wal"], ["-wal", "-shm"]])
def test_the_next_connection_uses_no_file_that_was_deleted(suffixes: list[str]) -> None:
    run(f"""
for suffix in {suffixes}:
    os.remove("app.db" + suffix)
for count in range(2, 5):
    request("INSERT INTO t VALUES (1)")
    assert request("SELECT count(*) FROM t") == [(count,)]
""")


def test_an_application_that_closes_all_descriptors_keeps_its_own_files() -> None:
    run("""
os.closerange(3, 1000)
own = [os.open(f"own{number}", os.O_WRONLY | os.O_CREAT | os.O_APPEND) for number in range(30)]
if (child := os.fork()) == 0:
    for descriptor in own:
        os.write(descriptor, b"child ")
    os._exit(0)
os.waitpid(child, 0)
request("INSERT INTO t VALUES (2)")
assert request("SELECT v FROM t") == [(1,), (2,)]
for descriptor in own:
    os.write(descriptor, b"parent")
""")
    assert [file.read_text() for file in Path().glob("own*")] == ["child parent"] * 30
