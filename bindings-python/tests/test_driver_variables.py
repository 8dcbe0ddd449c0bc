"""The environment variables of a connection work for every driver, with `run` and without."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from machines import TOOL, Machine
from quorumlite import _quorumlite, dbapi2

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")

RUN = [*TOOL, "run", "--database", "app.db", "--once", "--"]
EXTENSION = next(Path(quorumlite.__file__).parent.glob("extension/quorumlite.*"))
DBAPI2 = "from quorumlite import dbapi2 as driver; path = 'app.db.quorumlite'"
SQLITE3 = "import sqlite3 as driver; path = 'app.db'"
# Unlike `load_extension`, this works in every build of Python.
LOAD = f"""
import _sqlite3, ctypes
library = getattr(_sqlite3, "__file__", "").encode()
assert ctypes.CDLL({str(EXTENSION)!r}).quorumlite_register_in(library) == 0
"""
# The start of the command, and that of the program.
DRIVERS = {
    "dbapi2": ([], DBAPI2),
    "dbapi2 under run": (RUN, DBAPI2),
    "sqlite3 with the extension": ([], SQLITE3 + LOAD),
    "sqlite3 under run": (RUN, SQLITE3),
}
# One connection's commit stays pending, because the follower is suspended. For as many seconds as
# its second argument says, the program tries to insert the same key with another connection.
SECOND_WRITER = """
import os, signal, sqlite3, subprocess, sys, threading, time
follower, seconds = map(int, sys.argv[1:])
first = driver.connect(path, check_same_thread=False)
second = driver.connect(path, check_same_thread=False)
# The first commit writes SQLite's version to the header, and therefore always keeps the lock.
first.executescript("INSERT INTO t VALUES (0)")
second.executescript("BEGIN; SELECT * FROM sqlite_master")
first.execute("INSERT INTO t VALUES (1)")
os.kill(follower, signal.SIGSTOP)
while not subprocess.check_output(["ps", "-o", "state=", "-p", str(follower)]).startswith(b"T"):
    time.sleep(0.01)
threading.Thread(target=first.commit).start()

has_seen_row = threading.Event()
def insert():
    while not has_seen_row.is_set():
        try:
            second.execute("INSERT INTO t VALUES (1)")
        except sqlite3.IntegrityError:
            has_seen_row.set()
        except sqlite3.OperationalError:
            time.sleep(0.01)
threading.Thread(target=insert).start()
print("saw the pending row" if has_seen_row.wait(seconds) else "waited", flush=True)
os.kill(follower, signal.SIGCONT)
os._exit(0)
"""


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Machine]]:
    """The leader and the follower of a cluster with a table `t`."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    machines = [Machine(tmp_path / name) for name in ("n1", "n2")]
    try:
        for machine in machines:
            machine.variables["QUORUMLITE_PEERS"] = ",".join(other.address for other in machines)
            machine.spawn("serve", "app.db.quorumlite")
        for machine in machines:
            machine.wait_for("is ready")
        machines[0].tool("transfer", "n1")
        machines[0].query("CREATE TABLE t(id INTEGER PRIMARY KEY)")
        yield machines
    finally:
        for machine in machines:
            machine.close()


def second_writer(pair: list[Machine], driver: str, seconds: int) -> str:
    leader, follower = pair
    prefix, imports = DRIVERS[driver]
    command = [*prefix, sys.executable, "-c", imports + SECOND_WRITER]
    done = leader.call(*command, str(follower.process.pid), str(seconds))
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.parametrize("driver", DRIVERS)
def test_the_next_writer_does_not_see_a_pending_commit(pair: list[Machine], driver: str) -> None:
    assert second_writer(pair, driver, seconds=1) == "waited"


@pytest.mark.parametrize("driver", ["dbapi2", "sqlite3 with the extension"])
def test_the_consistency_decides_whether_a_read_needs_a_majority(
    pair: list[Machine], driver: str
) -> None:
    leader, follower = pair
    _, imports = DRIVERS[driver]
    read = [sys.executable, "-c", f"{imports}\ndriver.connect(path).execute('SELECT * FROM t')"]
    leader.close()
    strict = follower.call(*read, QUORUMLITE_CONSISTENCY="linearizable", QUORUMLITE_TIMEOUT="0.5")
    assert "disk I/O error" in strict.stderr
    assert follower.call(*read, QUORUMLITE_CONSISTENCY="none").stderr == ""


def test_options_take_precedence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every package's drivers get their options from this PRAGMA."""
    monkeypatch.setenv("QUORUMLITE_TIMEOUT", "42.5")
    monkeypatch.setenv("QUORUMLITE_CONSISTENCY", "linearizable")
    with quorumlite.open(tmp_path) as node:
        assert "'42500 linearizable " in _quorumlite.driver_file(node._native, None)[1]
    with quorumlite.open(tmp_path, timeout=10) as node:
        assert "'10000 session " in _quorumlite.driver_file(node._native, "session")[1]


@pytest.mark.parametrize("name", ["TIMEOUT", "CONSISTENCY"])
def test_a_malformed_variable_is_refused(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(f"QUORUMLITE_{name}", "-1")
    with pytest.raises(dbapi2.OperationalError, match=f"QUORUMLITE_{name} must be"):
        dbapi2.connect(tmp_path)
    monkeypatch.setenv(f"QUORUMLITE_{name}", "")
    dbapi2.connect(tmp_path).close()
