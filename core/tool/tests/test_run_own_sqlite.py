"""`run` fails if the application has a SQLite of its own, but not for a stray program."""

import contextlib
import http.client
import shlex
import sqlite3
import subprocess
import sys
import time

import pytest
from driver_checks import call, require
from harness import HANG, find_free_port
from machines import HTTP, TOOL, Machine, eventually

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

REASON = "has a SQLite of its own"
# Neither hook reaches this Python, so its SQLite is like one that is compiled in.
PLAIN = ["env", "-u", "LD_PRELOAD", sys.executable, "-uI", "-c"]
WRITE = """
import contextlib, os, socket, sqlite3, time
def write():
    db = sqlite3.connect("app.db", timeout=0)
    with contextlib.suppress(sqlite3.OperationalError):
        db.executescript("INSERT INTO t VALUES (1)")
    return db
"""
STAYS = WRITE + "db = write(); time.sleep(600)"
ON_UNIX_SOCKET = "import socket; s = socket.socket(socket.AF_UNIX); s.bind('socket'); s.listen()\n"
# A worker for each request, as in Fossil.
FORKS = (
    WRITE
    + """
server = socket.create_server(("127.0.0.1", 0))
while True:
    if not os.fork():
        db = write()
        time.sleep(0.01)
        os._exit(0)
    os.wait()
    time.sleep(0.5)
"""
)


def create(machine: Machine) -> None:
    with contextlib.closing(sqlite3.connect(machine.folder / "app.db")) as db:
        db.executescript("CREATE TABLE t(v)")


def check_fails(machine: Machine, *command: str) -> None:
    machine.spawn("run", "--database", "app.db", "--", *command)
    check_failure(machine, "python")


def check_failure(machine: Machine, program: str) -> None:
    assert machine.process.wait(HANG) == 1
    [line] = (line for line in machine.output().splitlines() if REASON in line)
    assert f"the application {program}" in line
    assert str(machine.folder / "app.db") in line


def test_the_command_itself(alone: Machine) -> None:
    create(alone)
    check_fails(alone, *PLAIN, STAYS)


def test_a_forking_server_behind_a_start_script(alone: Machine) -> None:
    create(alone)
    check_fails(alone, "sh", "-c", shlex.join([*PLAIN, FORKS]) + "; true")


def test_a_server_on_a_unix_socket_after_a_migration(alone: Machine) -> None:
    create(alone)
    migration = shlex.join([sys.executable, "-c", WRITE + "db = write(); time.sleep(0.5)"])
    server = shlex.join([*PLAIN, ON_UNIX_SOCKET + STAYS])
    check_fails(alone, "sh", "-c", f"{migration}; {server}; true")


def test_a_module_that_creates_its_database(alone: Machine) -> None:
    module = alone.folder / "module.so"
    flags = ["-Wl,--whole-archive,-Bsymbolic", "-l:libsqlite3.a", "-Wl,--no-whole-archive", "-lm"]
    call("cc", "-shared", "-o", module, *flags)
    program = f"""if True:
        import ctypes, time
        sqlite, db = ctypes.CDLL({str(module)!r}), ctypes.c_void_p()
        sqlite.sqlite3_open(b"app.db", ctypes.byref(db))
        sqlite.sqlite3_exec(db, b"CREATE TABLE t(v)", None, None, None)
        time.sleep(600)
    """
    alone.variables.clear()
    check_fails(alone, sys.executable, "-c", program)


@pytest.mark.slow
def test_fossil(alone: Machine) -> None:
    require("fossil")
    alone.variables |= {"USER": "admin", "HOME": str(alone.folder)}
    assert alone.call("fossil", "init", "app.db", **alone.variables).returncode == 0
    address = f"127.0.0.1:{find_free_port()}"
    alone.spawn("run", "--database", "app.db", "--", "fossil", "server", "-P", address, "app.db")

    def ends_after_request() -> bool:
        with contextlib.suppress(OSError, http.client.HTTPException):
            HTTP.open(f"http://{address}/timeline", timeout=1).close()
        return alone.process.poll() is not None

    eventually(ends_after_request)
    check_failure(alone, "fossil")


def test_stray_programs_stop_nothing(alone: Machine) -> None:
    """The application has not even opened its database, but a file as if it were one."""
    create(alone)
    program = f"""if True:
        import socket, subprocess, time
        server = socket.create_server(("127.0.0.1", 0))
        file = open("app.db", "r+b")
        subprocess.Popen({[*PLAIN, STAYS]!r})
        subprocess.Popen({[*PLAIN, FORKS]!r})
        time.sleep(600)
    """
    alone.start(program)
    alone.wait_for("for writing without Quorumlite")
    with subprocess.Popen([*PLAIN, STAYS], cwd=alone.folder) as outsider:
        # That is three times as long as the verdict needs.
        time.sleep(3)
        outsider.kill()
    assert alone.is_active()
    assert REASON not in alone.output()


def test_a_stray_server_beside_a_daemon_on_a_unix_socket_stops_nothing(alone: Machine) -> None:
    create(alone)
    stray = shlex.join([*PLAIN, FORKS])
    daemon = shlex.join([sys.executable, "-c", ON_UNIX_SOCKET + "import time; time.sleep(600)"])
    alone.spawn("run", "--database", "app.db", "--", "sh", "-c", f"{stray} & {daemon} &")
    alone.wait_for("for writing without Quorumlite")
    # That is three times as long as the verdict needs.
    with pytest.raises(subprocess.TimeoutExpired):
        alone.process.wait(3)


def test_a_command_that_runs_once_may_read(alone: Machine) -> None:
    create(alone)
    command = [*PLAIN, WRITE + "db = write(); time.sleep(2)"]
    done = alone.call(*TOOL, "run", "--once", "--database", "app.db", "--", *command)
    assert done.returncode == 0, done.stderr
