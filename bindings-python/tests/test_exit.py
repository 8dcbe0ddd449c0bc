import contextlib
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check


@pytest.mark.parametrize(
    ("end", "status"),
    [
        ("", 0),
        ("sys.exit(3)", 3),
        ("raise RuntimeError('unhandled')", 1),
        ("globals().clear()", 0),
    ],
)
def test_exit_with_open_nodes(tmp_path: Path, run_python: RunPython, end: str, status: int) -> None:
    done = run_python(
        f"""
        import sys, asyncio, quorumlite
        node = quorumlite.open("n")
        node.execute("CREATE TABLE t(a)")
        other = quorumlite.open("other")
        anode = asyncio.run(quorumlite.aio.open("n"))
        node.execute("INSERT INTO t VALUES (5)")
        cycle = [node]; cycle.append(cycle)
        {end}
        """
    )
    assert done.returncode == status, done.stderr
    assert "panicked" not in done.stderr
    with quorumlite.open(tmp_path / "n") as node:
        assert node.query("SELECT a FROM t") == [(5,)]


def test_handlers_of_the_user_find_nodes_open(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import atexit, quorumlite
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")

            @atexit.register
            def last_words():
                node.execute("INSERT INTO t VALUES (1)")
                print(node.query("SELECT count(*) FROM t")[0][0])
            """
        )
    )
    assert printed == "1\n"


def test_calls_after_shutdown(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import atexit

            def after():
                try:
                    node.query("SELECT 1")
                except quorumlite.ClosedError as e:
                    print(e.code)
                try:
                    quorumlite.open("late")
                except quorumlite.ClosedError as e:
                    print(e.code)
                node.close()

            atexit.register(after)  # before the import, so it runs after the package's own
            import quorumlite
            node = quorumlite.open("n")
            """
        )
    )
    assert printed == "CLOSED\nCLOSED\n"


# Calls that daemon threads repeat while the interpreter exits.
CALLS_AT_EXIT = {
    "writes": [
        'lambda: node.execute("INSERT INTO t VALUES (1)")',
        'lambda: node.execute_batch(["INSERT INTO t VALUES (1)", "SELEC"])',
    ],
    "reads": [
        'lambda: node.query("SELECT 1")',
        'lambda: node.query("SELECT 1", consistency="linearizable")',
        'lambda: list(node.query_stream("SELECT * FROM t"))',
    ],
    "the rest": [
        "node.status",
        "node.members",
        "node.content_hash",
        'lambda: node.execute_script_file(pathlib.Path("nothing.sql"))',
        'lambda: quorumlite.open(pathlib.Path("n")).close()',
    ],
    "errors of the binding": [
        'lambda: node.query("SELECT :a", collections.UserDict(a=object()))',
        'lambda: quorumlite.open("n", role="king")',
        'lambda: quorumlite.check(pathlib.Path("nowhere"))',
        "lambda: rows.count(Equal())",
    ],
    "event loops": [
        "lambda: asyncio.run(through_aio())",
        "lambda: asyncio.run(through_aio())",
    ],
    # Finalizers are Python code, and may run wherever something is allocated.
    "garbage": [
        "lambda: Garbage() and node.status()",
        "lambda: Garbage() and [dict(row) for row in rows]",
    ],
}


@pytest.mark.parametrize("calls", CALLS_AT_EXIT)
def test_exit_while_daemon_threads_retry(run_python: RunPython, calls: str) -> None:
    """CPython kills such threads, which must not happen inside Rust frames."""
    script = f"""
        import asyncio, collections, gc, pathlib, sys, threading, warnings, quorumlite
        node = quorumlite.open("n")
        node.execute("CREATE TABLE t(a)")
        rows = node.query("SELECT 1 AS a UNION ALL SELECT 2")

        async def through_aio():
            n = await quorumlite.aio.open("n")
            while True:
                await n.execute("INSERT INTO t VALUES (1)")

        class Garbage:
            def __init__(self):
                self.itself = self

            def __del__(self):
                for _ in range(100):
                    pass

        class Equal:
            def __eq__(self, other):
                return all(i < 100 for i in range(100))

        calls = [{", ".join(CALLS_AT_EXIT[calls])}]
        begun = threading.Barrier(2 * len(calls) + 1)

        def work(call):
            begun.wait()
            while True:
                try:
                    call()
                except Exception:
                    pass

        warnings.simplefilter("ignore")
        sys.setswitchinterval(1e-6)
        if {calls == "garbage"}:
            gc.set_threshold(1)
        for call in calls * 2:
            threading.Thread(target=work, args=[call], daemon=True).start()
        begun.wait()
    """
    done = run_python(script)
    assert done.returncode == 0, done.stderr


def test_exit_is_bounded(run_python: RunPython, free_port: Callable[[], int]) -> None:
    """A daemon thread that waits for a cluster that never comes does not hold exit up."""
    done = run_python(
        """
        import os, sys, threading, time, quorumlite

        def join():
            quorumlite.open("n", listen="127.0.0.1:" + sys.argv[1], secret="a secret for tests",
                            join=["127.0.0.1:" + sys.argv[2]], timeout=3600)

        threading.Thread(target=join, daemon=True).start()
        while not os.path.exists("n/quorumlite.lock"):
            time.sleep(0.005)
        """,
        free_port(),
        free_port(),
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.skipif(sys.platform == "win32", reason="signals are sent differently there")
def test_ctrl_c_interrupts_open(tmp_path: Path, free_port: Callable[[], int]) -> None:
    script = """
        import signal, sys, quorumlite
        signal.signal(signal.SIGINT, signal.default_int_handler)  # it may be ignored
        here = {"listen": "127.0.0.1:" + sys.argv[1], "secret": "a secret for tests"}
        try:
            print("waiting", flush=True)
            quorumlite.open("n", join=["127.0.0.1:" + sys.argv[2]], timeout=3600, **here)
        except KeyboardInterrupt:
            print("interrupted", flush=True)
        # It keeps neither port nor directory.
        with quorumlite.open("n", **here) as node:
            print(node.query("SELECT 1")[0][0])
    """
    port = free_port()
    child = subprocess.Popen(
        [sys.executable, "-c", textwrap.dedent(script), str(port), str(free_port())],
        cwd=tmp_path,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        assert child.stdout is not None
        assert child.stdout.readline() == "waiting\n"
        end = time.monotonic() + HANG
        while True:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                break
            assert time.monotonic() < end, "it does not listen"
            time.sleep(0.01)
        child.send_signal(signal.SIGINT)
        out, err = child.communicate(timeout=HANG)
    finally:
        child.kill()
        child.wait()
    assert (child.returncode, out) == (0, "interrupted\n1\n"), err


def test_a_sub_interpreter_is_rejected(run_python: RunPython) -> None:
    script = """
        import sys
        try:
            import _interpreters as interpreters
        except ImportError:
            import _xxsubinterpreters as interpreters
        try:
            other = interpreters.create("legacy")
        except TypeError:
            other = interpreters.create(isolated=False)
        code = [
            "try:",
            "    import quorumlite",
            "except ImportError as e:",
            "    print(e, flush=True)",
        ]
        interpreters.run_string(other, chr(10).join(code))
        # Not destroyed: the end of the process does that, and must not wait for anything.
        import quorumlite
        print(quorumlite.open("d").query("SELECT 1")[0][0])
    """
    lines = run_python(script).stdout.splitlines()
    assert "sub-interpreter" in lines[0]
    assert lines[1:] == ["1"]
