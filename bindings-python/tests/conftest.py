import asyncio
import contextlib
import itertools
import os
import re
import socket
import subprocess
import sys
import sysconfig
import textwrap
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import quorumlite

if TYPE_CHECKING:
    from deployments import Deployment, Member
    from machines import Machine

pytest.register_assert_rewrite("deployments", "driver_checks")

# A timeout that only a hang exceeds.
HANG = 60.0

RunPython = Callable[..., "subprocess.CompletedProcess[str]"]


def pytest_configure() -> None:
    """The package leaves the GIL off (make python-test-free-threaded)."""
    if sysconfig.get_config_var("Py_GIL_DISABLED") and sys._is_gil_enabled():
        raise pytest.UsageError("importing quorumlite has turned the GIL on")


@pytest.fixture
def node(tmp_path: Path) -> Iterator[quorumlite.Node]:
    """A standalone node with a table `t(id, v)`."""
    with quorumlite.open(tmp_path / "node") as n:
        n.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        yield n


_candidates = itertools.count(os.getpid() * 61)


def find_free_port() -> int:
    """A port of loopback at which nothing listens.

    The tests of each language have their own range (docs/testing.md, "Ports").
    """
    for candidate in _candidates:
        port = 28_000 + candidate % 1_000
        with socket.socket() as s, contextlib.suppress(OSError):
            s.bind(("127.0.0.1", port))
            return port
    raise AssertionError("there is always another candidate")


@pytest.fixture
def free_port() -> Callable[[], int]:
    """Unused ports."""
    return find_free_port


@pytest.fixture
def run_python(tmp_path: Path) -> RunPython:
    """Run a script in a separate interpreter, so that its exit is tested too."""

    def run(
        script: str, *args: object, options: tuple[str, ...] = (), timeout: float = HANG
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *options, "-c", textwrap.dedent(script), *map(str, args)],
            cwd=tmp_path,
            env=os.environ | {"PYTHONFAULTHANDLER": "1"},
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    return run


def until(holds: Callable[[], object]) -> None:
    """Wait until another thread or process makes a condition true."""
    end = time.monotonic() + HANG
    while not holds():
        assert time.monotonic() < end, "it did not happen"
        time.sleep(0.005)


def block_until_an_outcome_arrives() -> None:
    """Block the event loop until the outcome of a call is queued for it."""
    loop = asyncio.get_running_loop()
    until(lambda: loop._ready)  # type: ignore[attr-defined]


def check(done: subprocess.CompletedProcess[str]) -> str:
    """Assert that a script succeeded with only the node's log on stderr, and return its output."""
    errors = re.sub(r"(?m)^quorumlite (warning|error): .*\n", "", done.stderr)
    assert (done.returncode, errors) == (0, ""), done.stdout
    return done.stdout


class Fleet:
    """A server with a table `t(id, v)`, and the directories of its dial-out replicas."""

    SECRET = "a secret that only the tests share"

    def __init__(self, dir: Path) -> None:
        self.dir = dir
        self.address = f"127.0.0.1:{find_free_port()}"
        self._start()
        self.server.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")

    def _start(self) -> None:
        self.server = quorumlite.open(
            self.dir / "server", listen=self.address, secret=self.SECRET, timeout=HANG
        )

    def options(self, token: str | None = None) -> dict[str, object]:
        credential = {"token": token} if token else {"secret": self.SECRET}
        return {"role": "learner", "join": [self.address], "timeout": HANG, **credential}

    def device(
        self, name: str = "device", token: str | None = None, **options: object
    ) -> quorumlite.Node:
        return quorumlite.open(self.dir / name, **self.options(token), **options)

    @contextlib.contextmanager
    def offline(self) -> Iterator[None]:
        self.server.close()
        yield
        self._start()


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    fleet = Fleet(tmp_path)
    yield fleet
    fleet.server.close()


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Machine]]:
    """Three machines that form a cluster once all have started."""
    from machines import Machine  # It imports this module.

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    three = [Machine(tmp_path / name) for name in ("n1", "n2", "n3")]
    for machine in three:
        machine.variables["QUORUMLITE_PEERS"] = ",".join(other.address for other in three)
    yield three
    for machine in three:
        machine.close()


@pytest.fixture
def alone(machines: list[Machine]) -> Machine:
    """A machine that founds a cluster of its own."""
    del machines[0].variables["QUORUMLITE_PEERS"]
    return machines[0]


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    """Three machines for `run --instances one`, which have not started."""
    import deployments  # It imports this module.

    deployment = deployments.Deployment(tmp_path)
    with deployments.cleaning_up(deployment.members):
        yield deployment


@pytest.fixture
def single(tmp_path: Path) -> Iterator[Member]:
    """A machine for `run` without a cluster, which has not started."""
    import deployments  # It imports this module.

    member = deployments.Member(tmp_path / "single")
    with deployments.cleaning_up([member]):
        yield member
