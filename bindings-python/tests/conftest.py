import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
import quorumlite
from harness import HANG, RunPython, check, find_free_port, until

__all__ = ["HANG", "RunPython", "check", "find_free_port", "until"]

pytest_plugins = ["shared_fixtures", "offline_work"]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[quorumlite.Node]:
    """A standalone node with a table `t(id, v)`."""
    with quorumlite.open(tmp_path / "node") as n:
        n.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        yield n


def block_until_an_outcome_arrives() -> None:
    """Block the event loop until the outcome of a call is queued for it."""
    loop = asyncio.get_running_loop()
    until(lambda: loop._ready)  # type: ignore[attr-defined]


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
