"""Status, events, metrics and logs."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check, until
from quorumlite import aio


def test_status_reports_queued_and_running_work(node: quorumlite.Node) -> None:
    status = node.status()
    assert status.not_serving is None
    assert status.version == quorumlite.__version__
    assert status.sqlite_version.startswith("3.")
    assert status.cluster_feature_version == status.feature_version > 0
    until(lambda: (node.status().waiting_proposals, node.status().waiting_entries) == (0, 0))
    (member,) = status.members
    assert (member.round_trip_us, member.clock_offset_us, member.snapshot) == (None, None, None)


def test_prometheus_metrics(node: quorumlite.Node) -> None:
    node.query("SELECT * FROM t")
    text = node.metrics_text()
    assert f'quorumlite_writes_total{{node="{node.status().node_id}"}} 1\n' in text
    assert "# TYPE quorumlite_log_sync_seconds histogram\n" in text


def test_events_end_with_their_node(node: quorumlite.Node) -> None:
    events = node.events()
    first = next(events)
    status = node.status()
    assert (first.kind, first.node_id, first.term) == (
        "leader_changed",
        status.leader_id,
        status.term,
    )
    with ThreadPoolExecutor(1) as pool:
        rest = pool.submit(list, events)
        with node.events() as other:
            next(other)
        assert list(other) == []
        assert not rest.done()
        node.close()
        assert rest.result(HANG) == []
    with pytest.raises(quorumlite.ClosedError):
        node.events()


def test_a_cancelled_wait_loses_no_event(tmp_path: Path, free_port: Callable[[], int]) -> None:
    async def main() -> None:
        first, second = (f"127.0.0.1:{free_port()}" for _ in range(2))
        async with await aio.open(
            tmp_path / "a", node_id="a", listen=first, secret="a secret for tests"
        ) as a:
            events = a.events()
            assert (await anext(events)).kind == "leader_changed"
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(events), 0.05)
            joining = aio.open(
                tmp_path / "b",
                node_id="b",
                listen=second,
                join=[first],
                secret="a secret for tests",
            )
            async with await joining:
                event = await asyncio.wait_for(anext(events), HANG)
                assert (event.kind, event.node_id) == ("member_joined", "b")
        async for event in events:
            assert event.kind != "missed"

    asyncio.run(main())


LOG = """
    import logging, sys, threading, quorumlite

    logged = {name: threading.Event() for name in ("loud", "parent", "child")}

    class Handler(logging.Handler):
        def emit(self, record):
            print(record.name, record.levelname, record.node_id, record.getMessage(), flush=True)
            if record.getMessage().startswith("refused a peer"):
                logged[record.node_id].set()

    logging.getLogger("quorumlite").addHandler(Handler())
    address, other = sys.argv[1:]

    def refuse(name):
        with quorumlite.open(name, node_id=name, listen=address, secret="the right test secret"):
            try:
                secret = "the wrong test secret"
                quorumlite.open(name + "2", listen=other, join=[address], secret=secret)
            except quorumlite.Error:
                pass
            # The record is logged after the peer gets its response, and handled on another thread.
            assert name not in logged or logged[name].wait(30)
"""


def test_warnings_reach_logging_unless_it_is_turned_off(
    run_python: RunPython, free_port: Callable[[], int]
) -> None:
    script = (
        LOG
        + """
    refuse("loud")
    quorumlite.start_logging("off")
    refuse("quiet")
    """
    )
    out = check(run_python(script, *(f"127.0.0.1:{free_port()}" for _ in range(2))))
    assert "quorumlite WARNING loud refused a peer" in out
    assert "quiet" not in out
    with pytest.raises(quorumlite.ConfigError, match="level"):
        quorumlite.start_logging("loud")  # type: ignore[arg-type]


def test_a_warning_just_before_exit_is_printed(run_python):
    script = """
        import quorumlite
        quorumlite.open("data").enqueue("INSERT INTO nowhere VALUES (1)")
    """
    printed = run_python(script).stderr
    assert printed.startswith("quorumlite warning: ")
    assert "no such table: nowhere" in printed


def test_a_forked_child_logs_too(run_python: RunPython, free_port: Callable[[], int]) -> None:
    script = (
        LOG
        + """
    import os
    quorumlite.start_logging("warning")
    refuse("parent")
    child = os.fork()
    if child == 0:
        refuse("child")
    else:
        assert os.waitpid(child, 0)[1] == 0
    """
    )
    addresses = (f"127.0.0.1:{free_port()}" for _ in range(2))
    # Python warns of every fork in a process with threads.
    out = check(run_python(script, *addresses, options=("-W", "ignore::DeprecationWarning")))
    assert out.count("quorumlite WARNING parent refused a peer") == 1
    assert "quorumlite WARNING child refused a peer" in out


def test_slow_log_handlers_do_not_block_exit(run_python: RunPython) -> None:
    script = """
    import logging, time, quorumlite

    class Slow(logging.Handler):
        def emit(self, record):
            time.sleep(0.2)

    logging.basicConfig(level="DEBUG", handlers=[Slow()])
    quorumlite.start_logging("debug")
    node = quorumlite.open("n")
    events = node.events()
    for i in range(100):
        node.execute("CREATE TABLE t%d(a)" % i)
    """
    check(run_python(script))
