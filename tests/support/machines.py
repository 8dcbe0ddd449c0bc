"""A cluster of `quorumlite run` processes on this machine."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import HANG, find_free_port

TOOL = [sys.executable, "-m", "quorumlite"]
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def eventually[T](find: Callable[[], T | None], timeout: float = HANG) -> T:
    deadline = time.monotonic() + timeout
    while not (found := find()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)
    return found


def is_alive(pid: int) -> bool:
    state = subprocess.run(["ps", "-o", "state=", "-p", str(pid)], capture_output=True, check=False)
    return state.stdout.strip() not in (b"", b"Z")


class Machine:
    """A folder with `app.db`, and the `run` that was last started in it."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder, self.name = folder, folder.name
        self.address, self.health = (f"127.0.0.1:{find_free_port()}" for _ in range(2))
        self.variables = {"QUORUMLITE_NODE_ID": self.name, "QUORUMLITE_LISTEN": self.address}
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, program: str, *flags: str) -> None:
        """Run the Python `program`, in a new process group."""
        options = ["--database", "app.db", "--health", self.health, *flags]
        self.spawn("run", *options, "--", sys.executable, "-u", "-c", program)

    def spawn(self, *arguments: str) -> None:
        with open(self.folder / "output", "wb") as output:
            self.process = subprocess.Popen(
                [*TOOL, *arguments],
                cwd=self.folder,
                env=os.environ | self.variables,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self.processes.append(self.process)

    def signal_all(self, number: int) -> None:
        os.killpg(self.process.pid, number)

    def close(self) -> None:
        for process in self.processes:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        if self.processes:
            print(f"--- {self.name}\n{self.output()}")

    def output(self) -> str:
        return (self.folder / "output").read_text()

    def wait_for(self, text: str, count: int = 1) -> None:
        eventually(lambda: self.output().count(text) >= count)

    def get(self, path: str) -> tuple[int, str]:
        try:
            with HTTP.open(f"http://{self.health}{path}", timeout=HANG) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def is_active(self) -> bool:
        return self.get("/active")[0] == 200

    def call(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the folder, without the cluster's variables."""
        return subprocess.run(
            arguments,
            cwd=self.folder,
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=HANG,
            check=False,
        )

    def tool(self, command: str, *arguments: str) -> str:
        done = self.call(*TOOL, command, "app.db.quorumlite", *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def status(self) -> Any:
        return json.loads(self.tool("status", "--json"))

    def query(self, sql: str) -> list[str]:
        return self.tool("shell", "--consistency=linearizable", "--mode=list", sql).splitlines()


def find_active(machines: list[Machine]) -> Machine:
    """Wait until one of `machines` is active."""
    return eventually(lambda: next((machine for machine in machines if machine.is_active()), None))
