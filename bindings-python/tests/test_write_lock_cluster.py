"""The write lock and the default consistency of connections to different nodes."""

import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, find_free_port
from quorumlite import dbapi2

HOLDER = """
import sys
from quorumlite import dbapi2
folder, listen, join = sys.argv[1:]
connection = dbapi2.connect(folder, listen=listen, join=[join], secret="a secret for tests")
connection.execute("UPDATE counter SET n = n + 100")
print("holding", flush=True)
input()
try:
    connection.commit()
except dbapi2.OperationalError:
    print("refused", connection.execute("SELECT n FROM counter").fetchall(), flush=True)
"""

Start = Callable[[int], list[quorumlite.Node]]


@pytest.fixture
def addresses() -> list[str]:
    return [f"127.0.0.1:{find_free_port()}" for _ in range(3)]


@pytest.fixture
def start(tmp_path: Path, addresses: list[str]) -> Iterator[Start]:
    """Start some members of a cluster that has a counter at 0."""
    with ExitStack() as stack:

        def start(count: int) -> list[quorumlite.Node]:
            nodes = []
            for i, address in enumerate(addresses[:count]):
                node = quorumlite.open(
                    tmp_path / f"n{i}",
                    listen=address,
                    join=addresses[:i],
                    secret="a secret for tests",
                    timeout=HANG,
                )
                nodes.append(stack.enter_context(node))
            nodes[0].execute("CREATE TABLE counter AS SELECT 0 AS n")
            return nodes

        yield start


def test_a_request_sees_the_previous_write_of_another_node(start: Start) -> None:
    for expected, node in enumerate(start(3) * 15):
        with closing(dbapi2.connect(node)) as connection, connection:
            assert connection.execute("SELECT n FROM counter").fetchone() == (expected,)
            connection.execute("UPDATE counter SET n = ?", [expected + 1])


def test_six_clients_on_three_nodes_take_turns(start: Start) -> None:
    def increment(node: quorumlite.Node) -> int:
        with closing(dbapi2.connect(node, HANG)) as connection, connection:
            return connection.execute("UPDATE counter SET n = n + 1 RETURNING n").fetchone()[0]

    with ThreadPoolExecutor(6) as pool:
        assert sorted(pool.map(increment, start(3) * 15)) == list(range(1, 46))


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX signals")
@pytest.mark.parametrize(("name", "seconds"), [("SIGKILL", 1), ("SIGSTOP", 3)])
def test_a_stopped_process_loses_the_lock(
    start: Start, addresses: list[str], tmp_path: Path, name: str, seconds: int
) -> None:
    _, follower = start(2)
    command = [sys.executable, "-c", HOLDER, str(tmp_path / "holder"), addresses[2], addresses[0]]
    with (
        closing(dbapi2.connect(follower)) as connection,
        ThreadPoolExecutor(1) as pool,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as holder,
    ):
        try:
            assert holder.stdout is not None
            assert pool.submit(holder.stdout.readline).result(HANG) == "holding\n"
            holder.send_signal(getattr(signal, name))
            stopped = time.monotonic()
            with connection:
                connection.execute("UPDATE counter SET n = n + 1")
                assert time.monotonic() - stopped < seconds
            if name == "SIGSTOP":
                holder.send_signal(signal.SIGCONT)
                assert holder.communicate("\n", HANG)[0] == "refused [(1,)]\n"
            assert connection.execute("SELECT n FROM counter").fetchall() == [(1,)]
        finally:
            holder.kill()
