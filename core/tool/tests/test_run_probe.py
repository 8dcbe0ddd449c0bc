"""`run --probe`: an application whose processes live on, but that does not answer."""

import os
import re
import signal
import sys

import pytest
from harness import HANG, find_free_port
from machines import Machine, eventually, find_active, is_alive

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tracks descendants")

# It starts when the file `ready` exists. Its answers have the status that is in that file.
SERVER = """
import http.server, os, pathlib, socketserver, subprocess, time
ready = pathlib.Path("ready")
helper = subprocess.Popen(["sleep", "600"])
print("started", os.getpid(), helper.pid)
while not ready.exists():
    time.sleep(0.01)

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if (status := ready.read_text()) == "exit":
            ready.unlink()
            os._exit(0)
        self.send_error(int(status or 404))

    def log_message(self, *_):
        pass

socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


def start(machine: Machine, probe: str, timeout: int = 1) -> None:
    machine.variables["PORT"] = port = str(find_free_port())
    machine.start(SERVER, "--probe", probe.replace("PORT", port), "--probe-timeout", str(timeout))


def answer_with(machine: Machine, status: object) -> None:
    (machine.folder / "ready").write_text(str(status))


def process_ids(machine: Machine) -> list[int]:
    """Those of the last server and its helper."""
    found = eventually(lambda: re.findall(r"started (\d+) (\d+)", machine.output()))
    return [int(pid) for pid in found[-1]]


def until_health(machine: Machine, text: str) -> None:
    eventually(lambda: text in machine.get("/active")[1])


def test_health_follows_the_status(alone: Machine) -> None:
    start(alone, "http://127.0.0.1:PORT/", timeout=600)
    until_health(alone, "starting: http://127.0.0.1")
    answer_with(alone, 401)
    eventually(alone.is_active)
    answer_with(alone, 502)
    until_health(alone, "has the status 502")
    answer_with(alone, 404)
    eventually(alone.is_active)
    assert alone.output().count("started") == 1


def test_a_slow_start_is_no_failure(alone: Machine) -> None:
    # Each attempt adds a line, and they are 0.2 s apart.
    start(alone, "echo >>attempts; test -e ready")
    attempts = alone.folder / "attempts"
    eventually(lambda: attempts.exists() and len(attempts.read_text()) > 12)
    alone.wait_for("the probe has not succeeded yet")
    answer_with(alone, 404)
    eventually(alone.is_active)
    assert alone.output().count("started") == 1


def test_a_server_that_leaves_a_helper_behind_is_restarted(alone: Machine) -> None:
    answer_with(alone, 404)
    start(alone, "http://127.0.0.1:PORT/")
    eventually(alone.is_active)
    _, helper = process_ids(alone)
    answer_with(alone, "exit")
    alone.wait_for("started", 2)
    assert "the probe has failed for 1 s" in alone.output()
    assert not is_alive(helper)


@pytest.mark.slow
def test_an_application_that_hangs_is_moved(machines: list[Machine]) -> None:
    for machine in machines:
        answer_with(machine, 404)
        start(machine, "http://127.0.0.1:PORT/", timeout=2)
    first = find_active(machines)
    server, _ = process_ids(first)
    (first.folder / "ready").unlink()
    os.kill(server, signal.SIGSTOP)
    find_active([machine for machine in machines if machine is not first])
    assert "no answer within 2 s" in first.output()
    assert not is_alive(server)


def test_without_a_cluster_run_fails(alone: Machine) -> None:
    alone.variables.clear()
    answer_with(alone, 404)
    start(alone, "PORT")
    eventually(alone.is_active)
    os.kill(process_ids(alone)[0], signal.SIGKILL)
    assert alone.process.wait(HANG) == 1
    assert "the application has stopped answering" in alone.output()
