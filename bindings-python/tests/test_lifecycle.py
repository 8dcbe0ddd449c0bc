"""Members that are suspended, lose their listener, or are absent."""

import contextlib
import os
import socket
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, RunPython, check, find_free_port, until

Start = Callable[..., quorumlite.Node]
linux = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Open a member by name. The first one creates the cluster and the table `t(v)`."""
    addresses: dict[str, str] = {}
    with contextlib.ExitStack() as stack:

        def start(name: str, **options: Any) -> quorumlite.Node:
            join = [*addresses.values()][:1]
            listen = addresses.setdefault(name, f"127.0.0.1:{find_free_port()}")
            node = quorumlite.open(
                tmp_path / name, node_id=name, listen=listen, join=join, insecure=True, **options
            )
            stack.enter_context(node)
            if not join:
                node.execute("CREATE TABLE t(v)")
            return node

        yield start


def port_of(node: quorumlite.Node) -> int:
    return int(str(node.status().address).rpartition(":")[2])


def is_listening(node: quorumlite.Node) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port_of(node))) == 0


def count(node: quorumlite.Node) -> int:
    return len(node.query("SELECT 1 FROM t", consistency="session"))


def descriptors_at(port: int) -> list[int]:
    """This process's TCP sockets with that local port."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    names = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
    found = []
    for link in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(OSError):
            if str(link.readlink()) in names:
                found.append(int(link.name))
    return found


def test_a_suspended_leader_hands_over_and_catches_up(start: Start) -> None:
    nodes = {name: start(name) for name in "abc"}
    leader = nodes.pop(nodes["a"].wait_for_leader())
    other = nodes.popitem()[1]
    leader.execute("INSERT INTO t VALUES (1)")
    until(lambda: all(member.lag in (0, None) for member in leader.members()))
    leader.suspend()
    assert leader.status().state != "leader"
    assert not is_listening(leader)
    other.execute("INSERT INTO t VALUES (2)")
    with pytest.raises(quorumlite.UnavailableError) as refused:
        leader.execute("INSERT INTO t VALUES ('lost')", timeout=0.3)
    assert refused.value.code == "SUSPENDED"
    assert count(leader) == 1
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(leader.execute, "INSERT INTO t VALUES (3)", timeout=HANG)
        leader.resume()
        assert is_listening(leader)
        waiting.result()
    assert count(leader) == 3


@linux
def test_the_only_voter_writes_without_sockets(start: Start) -> None:
    voter, learner = start("a"), start("b", role="learner")
    voter.suspend()
    until(lambda: not descriptors_at(port_of(voter)) and len(descriptors_at(port_of(learner))) == 1)
    voter.execute("INSERT INTO t VALUES (1)")
    voter.resume()
    until(lambda: count(learner) == 1)


def test_resume_keeps_trying_a_port_in_use(start: Start) -> None:
    node = start("a")
    node.suspend()
    with socket.create_server(("127.0.0.1", port_of(node))):
        node.resume()
    until(lambda: is_listening(node))


def test_a_client_suspends_the_owner(node: quorumlite.Node, run_python: RunPython) -> None:
    check(run_python("import quorumlite\nwith quorumlite.open('node') as n: n.suspend()"))
    assert node.status().suspended


@linux
def test_a_listener_that_fails_forever_is_bound_again(start: Start) -> None:
    node = start("a")
    (listener,) = descriptors_at(port_of(node))
    with socket.socket(fileno=os.dup(listener)) as copy:
        copy.shutdown(socket.SHUT_RDWR)
    start("b").execute("INSERT INTO t VALUES (1)")


@linux
@pytest.mark.slow
def test_a_silent_listener_is_bound_again(start: Start) -> None:
    node = start("a")
    (listener,) = descriptors_at(port_of(node))
    with socket.socket() as other:
        # This closes the listener without an event.
        os.dup2(other.fileno(), listener)
        until(lambda: is_listening(node))
        assert os.path.sameopenfile(other.fileno(), listener)
    os.close(listener)
    start("b").execute("INSERT INTO t VALUES (1)")


@pytest.mark.slow
@pytest.mark.parametrize("megabytes", [0, 3])
def test_an_absent_learner_is_seldom_dialled_and_catches_up(start: Start, megabytes: int) -> None:
    leader, learner = start("a", max_log_bytes=1 << 20), start("b", role="learner")
    port, index = port_of(learner), learner.status().last_log_index
    learner.close()
    leader.execute("INSERT INTO t VALUES (0)")
    time.sleep(8)
    for _ in range(megabytes * 10):
        leader.execute("INSERT INTO t VALUES (?)", [os.urandom(100_000)])
    until(lambda: not megabytes or leader.status().purged_index > index + 1)
    dials, end = 0, time.monotonic() + 5
    with socket.create_server(("127.0.0.1", port)) as server, contextlib.suppress(TimeoutError):
        while (left := end - time.monotonic()) > 0:
            server.settimeout(left)
            server.accept()[0].close()
            dials += 1
    # The leader also claims the address every 0.2 s, so that no new cluster takes it.
    claims = 5 / 0.2 + 1
    assert dials <= claims + 3
    learner, returned = start("b", role="learner"), time.monotonic()
    until(lambda: count(learner) == count(leader))
    assert time.monotonic() - returned < 3
