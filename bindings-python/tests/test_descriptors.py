"""A member that has run out of file descriptors keeps working with the connections that it has."""

import contextlib
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, Fleet, find_free_port, until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs prlimit")]

FOLLOWER = """
import sys, quorumlite
listen, leader, secret = sys.argv[1:]
with quorumlite.open("exhausted", listen=listen, join=[leader], secret=secret, role="voter"):
    sys.stdin.read()
"""
# In seconds. A round of probes takes less than two.
PROBING_TIME = 6


def test_a_member_that_accepts_no_connection_is_not_said_to_lose_packets(tmp_path: Path) -> None:
    import resource

    first, second, third = (f"127.0.0.1:{find_free_port()}" for _ in range(3))

    def start(name: str, **options: object) -> quorumlite.Node:
        node = quorumlite.open(tmp_path / name, secret=Fleet.SECRET, timeout=HANG, **options)
        return stack.enter_context(node)

    with contextlib.ExitStack() as stack:
        holder = start("holder", listen=first)
        waiter = start("waiter", listen=second, join=[first], role="voter")
        command = [sys.executable, "-c", FOLLOWER, third, first, Fleet.SECRET]
        other = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE))
        until(lambda: waiter.status().failures_tolerated == 1)
        waiter.execute("CREATE TABLE t(a)")
        waiter.members()
        pool = stack.enter_context(ThreadPoolExecutor())
        with holder.session() as session:
            session.execute("BEGIN IMMEDIATE")
            limits = resource.prlimit(other.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(other.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
            # The late answer to this write makes the members probe their paths.
            write = pool.submit(waiter.execute, "INSERT INTO t VALUES (1)")
            for _ in range(PROBING_TIME * 10):
                time.sleep(0.1)
                session.execute("SELECT 1")
                status = waiter.status()
                assert not any("packets" in (member.problem or "") for member in status.members)
            resource.prlimit(other.pid, resource.RLIMIT_NOFILE, limits)
        assert write.result().rows_affected == 1
