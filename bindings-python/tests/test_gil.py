"""Each test observes a call in progress, which requires the call to release the GIL."""

import contextlib
import socket
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, until


def test_others_run_while_a_call_waits(tmp_path: Path, free_port: Callable[[], int]) -> None:
    """A thread waits in `open` for a cluster, which this one begins only then."""
    port = free_port()
    here, first = f"127.0.0.1:{port}", f"127.0.0.1:{free_port()}"

    def listens() -> bool:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
            return True
        return False

    with ThreadPoolExecutor(1) as thread:
        joining = thread.submit(
            quorumlite.open,
            tmp_path / "n",
            listen=here,
            join=[first],
            secret="a secret for tests",
            timeout=HANG,
        )
        until(lambda: joining.done() or listens())
        with (
            quorumlite.open(
                tmp_path / "first", listen=first, secret="a secret for tests"
            ) as first_node,
            joining.result() as joined,
        ):
            assert joined.status().cluster_id == first_node.status().cluster_id


def test_others_run_while_a_read_computes(node: quorumlite.Node) -> None:
    """The same for a read that runs on the calling thread."""
    endless = "WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s) SELECT max(i) FROM s"
    with ThreadPoolExecutor(1) as thread:
        computing = thread.submit(node.query, endless, timeout=HANG)
        # Only the read uses the processor meanwhile.
        began = time.process_time()
        until(lambda: computing.done() or time.process_time() > began + 0.2)
        node.close()
        with pytest.raises(quorumlite.ClosedError):
            computing.result()
