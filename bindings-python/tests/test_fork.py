import os

import pytest
from conftest import RunPython, check

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")

# Python warns of every fork in a process with threads.
QUIET = ("-W", "ignore::DeprecationWarning")


def test_every_call_in_the_child(run_python: RunPython) -> None:
    printed = check(
        run_python(
            """
            import os, sys, asyncio, quorumlite
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            anode = asyncio.run(quorumlite.aio.open("n"))
            asyncio.run(anode.query("SELECT 1"))
            pid = os.fork()
            if pid == 0:
                calls = [
                    lambda: node.execute("INSERT INTO t VALUES (1)"),
                    lambda: node.execute_batch(["INSERT INTO t VALUES (1)"]),
                    lambda: node.query("SELECT 1"),
                    lambda: node.query("SELECT 1", consistency="linearizable"),
                    lambda: node.status(),
                    lambda: node.members(),
                    lambda: node.wait_for_leader(),
                    lambda: node.content_hash(),
                    lambda: node.close(),
                    lambda: asyncio.run(anode.execute("INSERT INTO t VALUES (1)")),
                    lambda: asyncio.run(anode.status()),
                    lambda: asyncio.run(anode.close()),
                ]
                for call in calls:
                    try:
                        call()
                        print("no error")
                    except quorumlite.InterfaceError as e:
                        assert e.code == "FORKED" and "again in the child" in str(e)
                print(repr(node).rsplit("(")[1], node.closed, len(calls), flush=True)
                del node, anode, calls, call
                sys.exit(7)  # through atexit and the destructors
            _, status = os.waitpid(pid, 0)
            assert os.waitstatus_to_exitcode(status) == 7, status
            node.execute("INSERT INTO t VALUES (2)")
            print(list(map(tuple, node.query("SELECT * FROM t"))))
            node.close()
            asyncio.run(anode.close())
            """,
            options=QUIET,
        )
    )
    assert printed == "forked)> False 12\n[(2,)]\n"


def test_with_in_the_child(run_python: RunPython) -> None:
    """Leaving the parent's `with` block in the child hides nothing and closes nothing."""
    check(
        run_python(
            """
            import os, sys, quorumlite
            pid = None
            with quorumlite.open("n") as node:
                node.execute("CREATE TABLE t(a)")
                pid = os.fork()
                if pid == 0:
                    sys.exit(7)
                _, status = os.waitpid(pid, 0)
                assert os.waitstatus_to_exitcode(status) == 7
                node.execute("INSERT INTO t VALUES (2)")
            """,
            options=QUIET,
        )
    )


def test_a_child_opens_its_own(run_python: RunPython) -> None:
    check(
        run_python(
            """
            import os, asyncio, quorumlite
            node = quorumlite.open("parent")
            node.execute("CREATE TABLE t(a)")
            pid = os.fork()
            if pid == 0:
                own = quorumlite.open("child")
                own.execute("CREATE TABLE t(a)")
                own.execute("INSERT INTO t VALUES (1)")
                assert own.query("SELECT a FROM t", consistency="linearizable") == [(1,)]

                async def main():
                    async with await quorumlite.aio.open("child") as n:
                        assert await n.query("SELECT a FROM t") == [(1,)]

                asyncio.run(main())
                grandchild = os.fork()
                if grandchild == 0:
                    try:
                        own.status()
                    except quorumlite.InterfaceError:
                        with quorumlite.open("grandchild") as n:
                            n.execute("CREATE TABLE t(a)")
                        raise SystemExit(3)
                _, status = os.waitpid(grandchild, 0)
                assert os.waitstatus_to_exitcode(status) == 3
                raise SystemExit(7)  # with `own` open
            _, status = os.waitpid(pid, 0)
            assert os.waitstatus_to_exitcode(status) == 7
            node.close()
            """,
            options=QUIET,
        )
    )


def test_a_child_is_a_client_of_its_parent(run_python: RunPython) -> None:
    check(
        run_python(
            """
            import os, quorumlite
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            pid = os.fork()
            if pid == 0:
                with quorumlite.open("n") as own:
                    assert not own.is_owner and own.status().owner_pid == os.getppid()
                    own.execute("INSERT INTO t VALUES (1)")
                os._exit(7)
            _, status = os.waitpid(pid, 0)
            assert os.waitstatus_to_exitcode(status) == 7
            node.execute("INSERT INTO t VALUES (2)")
            assert node.query("SELECT a FROM t") == [(1,), (2,)]
            node.close()
            """,
            options=QUIET,
        )
    )


def test_a_child_does_not_keep_the_directory(run_python: RunPython) -> None:
    """The parent closes and opens again while a child that was forked meanwhile lives."""
    check(
        run_python(
            """
            import os, quorumlite
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            read, write = os.pipe()
            pid = os.fork()
            if pid == 0:
                os.close(write)
                os.read(read, 1)  # until the parent closes its end
                os._exit(7)
            os.close(read)
            node.close()
            with quorumlite.open("n") as node:
                node.execute("INSERT INTO t VALUES (2)")
            os.close(write)
            _, status = os.waitpid(pid, 0)
            assert os.waitstatus_to_exitcode(status) == 7
            """,
            options=QUIET,
        )
    )


def test_fork_among_busy_threads(run_python: RunPython) -> None:
    """The child never waits for a lock that a thread of the parent held."""
    check(
        run_python(
            """
            import os, threading, quorumlite
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            stop = threading.Event()

            def work():
                while not stop.is_set():
                    node.execute("INSERT INTO t VALUES (1)")
                    node.query("SELECT count(*) FROM t")
                    quorumlite.open("n").close()

            threads = [threading.Thread(target=work) for _ in range(4)]
            for t in threads:
                t.start()
            for _ in range(20):
                pid = os.fork()
                if pid == 0:
                    try:
                        node.query("SELECT 1")
                    except quorumlite.InterfaceError:
                        os._exit(7)
                    os._exit(1)
                _, status = os.waitpid(pid, 0)
                assert os.waitstatus_to_exitcode(status) == 7, status
            stop.set()
            for t in threads:
                t.join()
            node.close()
            """,
            options=QUIET,
        )
    )


def test_a_child_that_is_forked_during_open_can_open(run_python: RunPython) -> None:
    """Locks that other threads held during the fork do not block the child."""
    check(
        run_python(
            """
            import os, signal, threading, time, quorumlite

            def fork():
                child = os.fork()
                if child == 0:
                    signal.alarm(30)  # one that hangs would outlive the test
                return child

            def use(where):
                with quorumlite.open(where) as node:
                    node.execute("CREATE TABLE t(a)")

            def succeeds(child):
                _, status = os.waitpid(child, 0)
                assert os.waitstatus_to_exitcode(status) == 7, status

            for i in range(20):
                parent = fork()  # has opened nothing: the first time takes other locks
                if parent == 0:
                    thread = threading.Thread(target=use, args=[f"ours{i}"])
                    thread.start()
                    time.sleep(0.0014 * i)  # anywhere within it
                    child = fork()
                    if child == 0:
                        use(f"childs{i}")
                        os._exit(7)
                    succeeds(child)
                    thread.join()
                    os._exit(7)
                succeeds(parent)
            """,
            options=QUIET,
        )
    )


@pytest.mark.parametrize(
    "workers",
    [
        "multiprocessing.get_context('fork').Pool(3)",
        "ProcessPoolExecutor(3, mp_context=multiprocessing.get_context('fork'))",
    ],
    ids=["Pool", "ProcessPoolExecutor"],
)
def test_pools_that_fork(run_python: RunPython, workers: str) -> None:
    """Workers reject the parent's node and open their own; the parent's keeps running."""
    printed = check(
        run_python(
            f"""
            import multiprocessing, os, quorumlite
            from concurrent.futures import ProcessPoolExecutor

            def work(i):
                try:
                    node.execute("INSERT INTO t VALUES (?)", [i])
                except quorumlite.InterfaceError as e:
                    with quorumlite.open(f"worker-{{os.getpid()}}") as own:
                        own.execute("CREATE TABLE IF NOT EXISTS t(a)")
                        own.execute("INSERT INTO t VALUES (?)", [i])
                        return e.code

            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            with {workers} as pool:
                print(set(pool.map(work, range(12))))
                node.execute("INSERT INTO t VALUES (-1)")
            print(node.query("SELECT a FROM t")[0][0])
            node.close()
            """,
            options=QUIET,
        )
    )
    assert printed == "{'FORKED'}\n-1\n"
