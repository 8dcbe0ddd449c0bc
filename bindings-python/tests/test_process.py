"""The host process may change directory, close descriptors, fork, and so on."""

import os
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check
from skips import require_root

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such thing")

# Python warns of every fork in a process with threads.
QUIET = ("-W", "ignore::DeprecationWarning")


def count(where: Path) -> int:
    assert quorumlite.check(where).ok
    with quorumlite.open(where) as node:
        return int(node.query("SELECT count(*) FROM t")[0][0])


@pytest.mark.parametrize("how", ["os.chdir('two')", "os.unlink('link'); os.symlink('two', 'link')"])
def test_a_redirected_path(tmp_path: Path, run_python: RunPython, how: str) -> None:
    """Neither another folder nor a link that is switched leads to another node's files."""
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
    (tmp_path / "link").symlink_to("one")
    check(
        run_python(
            f"""
            import os, quorumlite
            # Parameters are stored in the log, so this creates many segments.
            write = "INSERT INTO t VALUES (?)", [bytes(100_000)]
            with quorumlite.open("two/data", max_log_bytes=4 << 20) as other:
                other.execute("CREATE TABLE t(a)")
                for _ in range(60):
                    other.execute(*write)
            where = "link/data"
            if "chdir" in {how!r}:
                where = "../one/data"
                os.chdir("one")
            node = quorumlite.open(where, max_log_bytes=4 << 20)
            node.execute("CREATE TABLE t(a)")
            if "chdir" in {how!r}:
                os.chdir("..")
            {how}
            for _ in range(90):
                node.execute(*write)
            node.close()
            """
        )
    )
    assert (count(tmp_path / "one" / "data"), count(tmp_path / "two" / "data")) == (90, 60)


def test_daemon_output_does_not_reach_data_files(tmp_path: Path, run_python: RunPython) -> None:
    check(
        run_python(
            """
            import contextlib, os, quorumlite
            quorumlite.open("first").close()  # what the runtime needs is open
            os.closerange(0, 3)
            node = quorumlite.open("n", max_log_bytes=4 << 20)
            node.execute("CREATE TABLE t(a)")
            for _ in range(30):
                os.closerange(1, 3)  # for the next segment of the log
                node.execute("INSERT INTO t VALUES (?)", [bytes(100_000)])
                for standard in (1, 2):
                    with contextlib.suppress(OSError):
                        os.write(standard, b"a message that must not destroy the log")
            node.close()
            """
        )
    )
    files = [path for path in (tmp_path / "n").rglob("*") if path.is_file()]
    assert len(files) > 5
    assert [path for path in files if b"a message that" in path.read_bytes()] == []
    assert count(tmp_path / "n") == 30


def test_output_does_not_reach_a_file_being_opened(tmp_path: Path, run_python: RunPython) -> None:
    """The backup opens the database once more, and SQLite gives that another number only then."""
    check(
        run_python(
            """
            import contextlib, os, quorumlite, threading
            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            for _ in range(20):
                node.execute("INSERT INTO t VALUES (hex(randomblob(500000)))")
            os.closerange(1, 3)
            backup = threading.Thread(target=lambda: node.backup("dump.sql", format="sql"))
            backup.start()
            while backup.is_alive():
                for standard in (1, 2):
                    with contextlib.suppress(OSError):
                        os.write(standard, b"a message")
            node.close()
            """
        )
    )
    assert quorumlite.check(tmp_path / "n").ok
    dump = (tmp_path / "dump.sql").read_bytes()
    assert len(dump) > 20_000_000
    assert b"a message" not in dump


# The debug assertions of tokio and of Rust's standard library abort in this situation.
@pytest.mark.release
def test_closed_descriptors_cause_no_hang(run_python: RunPython) -> None:
    done = run_python(
        """
        import os, quorumlite
        node = quorumlite.open("n")
        node.execute("CREATE TABLE t(a)")
        os.closerange(3, 256)
        calls = [
            lambda: node.execute("INSERT INTO t VALUES (1)"),
            lambda: quorumlite.open("other"),
            node.close,
        ]
        for call in calls:
            try:
                call()
            except quorumlite.InternalError as e:
                print(e.code)
        """
    )
    # The runtime's threads say on standard error how they end.
    assert (done.returncode, done.stdout) == (0, "INTERNAL_PANIC\n" * 3), done.stderr


def test_a_session_keeps_its_node(run_python: RunPython) -> None:
    code = """
        import quorumlite
        session = quorumlite.open(":memory:").session()
        print(session.execute("SELECT 7").rows[0][0])
        """
    assert check(run_python(code)) == "7\n"


def test_a_blocked_signal_stays_blocked(run_python: RunPython) -> None:
    """No library thread receives a signal that the application has blocked."""
    printed = check(
        run_python(
            """
            import asyncio, os, signal, quorumlite

            async def through_a_loop():
                async with await quorumlite.aio.open("n") as node:
                    await node.execute("CREATE TABLE t(a)")

            node = quorumlite.open("n")
            asyncio.run(through_a_loop())
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
            os.kill(os.getpid(), signal.SIGTERM)
            node.execute("INSERT INTO t VALUES (1)")
            print(signal.SIGTERM in signal.sigpending(), signal.sigwait({signal.SIGTERM}).name)
            """
        )
    )
    assert printed == "True SIGTERM\n"


def test_thread_creation_failure(run_python: RunPython) -> None:
    """The error is temporary and has a code; open nodes keep working and can close."""
    require_root()
    # pytest's own directories are closed to other users.
    with tempfile.TemporaryDirectory() as place:
        Path(place).chmod(0o777)
        printed = check(
            run_python(
                """
                import os, resource, sys, quorumlite

                most = resource.getrlimit(resource.RLIMIT_NPROC)[1]

                def threads(more):
                    now = len(os.listdir("/proc/self/task"))
                    resource.setrlimit(resource.RLIMIT_NPROC, (now + more, most))

                os.chdir(sys.argv[1])
                os.setresuid(54321, 54321, 0)  # nobody else's threads count for this user
                for more in range(4):
                    threads(more)
                    try:
                        quorumlite.open(f"n{more}", timeout=30).close()
                        break
                    except quorumlite.Error as e:
                        assert e.code == "OUT_OF_RESOURCES", (more, e.code, e)
                threads(1000)
                node = quorumlite.open("n")
                node.execute("CREATE TABLE t(a)")
                threads(0)
                node.execute("INSERT INTO t VALUES (1)")
                assert node.query("SELECT a FROM t", consistency="linearizable") == [(1,)]
                node.content_hash()
                node.close()
                threads(1000)
                with quorumlite.open("n") as node:
                    print(node.query("SELECT a FROM t")[0][0])
                """,
                place,
            )
        )
    assert printed == "1\n"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork()")
def test_a_child_keeps_neither_port_nor_directory(
    run_python: RunPython, free_port: Callable[[], int]
) -> None:
    """Neither while the parent reopens its node, nor after the parent is killed."""
    printed = check(
        run_python(
            """
            import os, signal, subprocess, sys, time, quorumlite
            secret = "a secret for tests"
            where = {"listen": f"127.0.0.1:{sys.argv[1]}", "secret": secret, "timeout": 20}

            def sleep():
                os.closerange(0, 3)  # nobody waits for what it might say
                os.close(write)
                time.sleep(100)

            read, write = os.pipe()
            parent = os.fork()
            if parent == 0:
                node = quorumlite.open("n", **where)
                node.execute("CREATE TABLE t(a)")
                child = os.fork()
                if child == 0:
                    sleep()
                node.close()
                node = quorumlite.open("n", **where)
                node.execute("INSERT INTO t VALUES (1)")
                if os.fork() == 0:
                    os.write(write, f"{child} {os.getpid()}".encode())
                    sleep()
                time.sleep(100)
            os.close(write)  # reading ends with the parent, whatever becomes of it
            children = [int(pid) for pid in os.read(read, 100).split()]
            os.kill(parent, signal.SIGKILL)
            os.waitpid(parent, 0)
            try:
                with quorumlite.open("n", **where) as node:
                    print(node.query("SELECT a FROM t")[0][0])
            finally:
                for child in children:
                    os.kill(child, signal.SIGKILL)
            """,
            free_port(),
            options=QUIET,
        )
    )
    assert printed == "1\n"


def test_open_after_the_directory_was_removed(tmp_path: Path) -> None:
    """Opening the same path creates a new node."""
    removed = quorumlite.open(tmp_path / "n")
    removed.execute("CREATE TABLE old(a)")
    shutil.rmtree(tmp_path / "n")
    with quorumlite.open(tmp_path / "n") as node:
        node.execute("CREATE TABLE new(a)")
        assert node.query("SELECT name FROM sqlite_schema") == [("new",)]
        removed.close()
        node.execute("INSERT INTO new VALUES (1)")
    with quorumlite.open(tmp_path / "n") as node:
        assert node.query("SELECT a FROM new") == [(1,)]


def test_a_directory_that_is_moved_stops_the_node(tmp_path: Path) -> None:
    """No write that would be lost is acknowledged."""
    written = 0

    def write() -> None:
        nonlocal written
        while written < 1_000:
            node.execute("INSERT INTO t VALUES (?)", [bytes(100_000)])
            written += 1

    with quorumlite.open(tmp_path / "n", max_log_bytes=4 << 20) as node:
        node.execute("CREATE TABLE t(a)")
        (tmp_path / "n").rename(tmp_path / "moved")
        # The write notices it, or fails because the node already has.
        with pytest.raises(quorumlite.Error, match="was removed, moved or replaced") as e:
            write()
        assert e.value.code in ("STORAGE_REPLACED", "NODE_STOPPED")
    # The failed write may have been applied.
    assert count(tmp_path / "moved") - written in (0, 1)


def test_a_wildcard_address_cannot_be_advertised(tmp_path: Path) -> None:
    for advertise in ("0.0.0.0:7001", "[::]:7001"):
        with pytest.raises(quorumlite.ConfigError) as e:
            quorumlite.open(
                tmp_path / "n",
                listen="127.0.0.1:7001",
                advertise=advertise,
                secret="a secret for tests",
            )
        assert e.value.code == "CONFIG_INVALID"


def test_a_thread_with_a_small_stack_can_write_on_any_node(
    run_python: RunPython, free_port: Callable[[], int]
) -> None:
    """A synchronous write begins on the caller's thread. 128 KiB is the default of musl."""
    script = """
        import sys, threading, quorumlite
        first, second = sys.argv[1:]
        secret = "a secret that only the tests share"
        leader = quorumlite.open("leader", listen=first, secret=secret)
        follower = quorumlite.open("follower", listen=second, join=[first], secret=secret)
        leader.execute("CREATE TABLE t(v)")
        threading.stack_size(128 << 10)
        for node in (leader, follower):
            thread = threading.Thread(target=node.execute, args=["INSERT INTO t VALUES (1)"])
            thread.start()
            thread.join()
        print(leader.query("SELECT count(*) FROM t")[0][0])
        follower.close()
        leader.close()
    """
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    assert check(run_python(script, *addresses)) == "2\n"
