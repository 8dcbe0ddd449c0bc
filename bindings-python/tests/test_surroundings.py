"""Unusual environments: paths, limits, file modes, signals, many nodes."""

import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import quorumlite
from conftest import RunPython, check

unix = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such thing")

ODD_NAMES = [
    "with space",
    "ünï 💾",
    "new\nline",
    "quo'te\"",
    "per%20cent?mode=ro&vfs=none#part",
    "./file:name?mode=rw",
    "-dash",
    "there/../and/back",
    "n" * 255,
    os.fsdecode(b"not \xff UTF-8"),
]


@unix
@pytest.mark.parametrize("name", ODD_NAMES, ids=ascii)
def test_odd_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "there").mkdir()
    with quorumlite.open(name) as node:
        node.execute("CREATE TABLE t(a)")
    with quorumlite.open(tmp_path / name) as node:
        assert node.execute("INSERT INTO t VALUES (1)").rows_affected == 1
    assert (tmp_path / name / "main.db").is_file()
    assert quorumlite.check(name).ok


@unix
def test_a_path_too_long_for_sqlite(tmp_path: Path) -> None:
    with pytest.raises(quorumlite.ConfigError, match="bytes that SQLite can use") as e:
        quorumlite.open(tmp_path.joinpath(*["n" * 99] * 5))
    assert e.value.code == "CONFIG_INVALID"


def test_a_path_in_bytes_is_refused(tmp_path: Path) -> None:
    with pytest.raises(TypeError, match="dir must be a path"):
        quorumlite.open(os.fsencode(tmp_path))  # type: ignore[arg-type]


@unix
def test_files_are_private_regardless_of_umask(tmp_path: Path, run_python: RunPython) -> None:
    check(
        run_python(
            """
            import os, quorumlite
            os.umask(0)
            with quorumlite.open("n") as node:
                node.execute("CREATE TABLE t(a)")
            """
        )
    )
    found = [tmp_path / "n", *(tmp_path / "n").rglob("*")]
    assert [p for p in found if p.stat().st_mode & 0o077] == []
    assert len(found) > 5


@unix
def test_file_size_limit(run_python: RunPython) -> None:
    """Writes fail with an error, and the node has all that it acknowledged."""
    check(
        run_python(
            """
            import resource, quorumlite

            def limit(size):
                resource.setrlimit(resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))

            node = quorumlite.open("n")
            node.execute("CREATE TABLE t(a)")
            limit(1_000_000)
            written = 0
            try:
                while written < 1_000:
                    node.execute("INSERT INTO t VALUES (zeroblob(10000))")
                    written += 1
            except (quorumlite.UnavailableError, quorumlite.TimeoutError):
                pass
            assert 0 < written < 1_000, written
            node.close()
            limit(resource.RLIM_INFINITY)
            with quorumlite.open("n") as node:
                # The last one may have been applied.
                assert node.query("SELECT count(*) FROM t")[0][0] - written in (0, 1)
                node.execute("INSERT INTO t VALUES (1)")
            """
        )
    )


@unix
def test_small_stacks_and_no_home(run_python: RunPython) -> None:
    """The limit is what the system gives to threads that do not ask for a size."""
    check(
        run_python(
            """
            import os, resource, sys
            if sys.argv[1:] != ["again"]:
                hard = resource.getrlimit(resource.RLIMIT_STACK)[1]
                resource.setrlimit(resource.RLIMIT_STACK, (256 << 10, hard))
                os.execve(sys.executable, [*sys.orig_argv, "again"], {})
            import quorumlite
            with quorumlite.open("n") as node:
                node.execute("CREATE TABLE t(a)")
                node.execute("INSERT INTO t VALUES " + ", ".join(["(abs(1))"] * 2000))
                deep = "SELECT " + "(" * 90 + "1" + ")" * 90
                assert node.query(deep, consistency="linearizable") == [(1,)]
                assert sum(1 for _ in node.query_stream("SELECT * FROM t ORDER BY a")) == 2000
            """
        )
    )


@unix
def test_peers_that_die_send_no_sigpipe(
    run_python: RunPython, free_port: Callable[[], int]
) -> None:
    """Many programs restore the signal's default action, which kills the process."""
    check(
        run_python(
            """
            import signal, subprocess, sys, threading, quorumlite
            signal.signal(signal.SIGPIPE, signal.SIG_DFL)
            first, *others = [f"127.0.0.1:{port}" for port in sys.argv[1:]]
            peer = '''if True:
                import sys, quorumlite
                me, first = sys.argv[1:]
                secret = "a secret for tests"
                quorumlite.open(f"./{me}", listen=me, join=[first], secret=secret, role="learner")
                print("joined", flush=True)
                sys.stdin.read()
            '''

            def write():
                while not stop.is_set():
                    node.execute("INSERT INTO t VALUES (zeroblob(20000))")

            with quorumlite.open("n", listen=first, secret="a secret for tests") as node:
                node.execute("CREATE TABLE t(a)")
                stop = threading.Event()
                threads = [threading.Thread(target=write) for _ in range(4)]
                for thread in threads:
                    thread.start()
                for other in others:
                    command = [sys.executable, "-c", peer, other, first]
                    pipe = subprocess.PIPE
                    with subprocess.Popen(command, stdin=pipe, stdout=pipe) as process:
                        assert process.stdout.readline() == b"joined\\n"
                        process.kill()
                stop.set()
                for thread in threads:
                    thread.join()
                node.execute("INSERT INTO t VALUES (1)")
            """,
            free_port(),
            free_port(),
            free_port(),
        )
    )


@unix
@pytest.mark.slow
def test_150_nodes_in_a_process(tmp_path: Path) -> None:
    import resource

    # 11 descriptors each, which exceeds many default limits.
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < 4096:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(4096, hard), hard))

    def begin(i: int) -> quorumlite.Node:
        node = quorumlite.open(tmp_path / str(i), timeout=60)
        node.execute("CREATE TABLE t AS SELECT ? AS a", [i])
        return node

    with ThreadPoolExecutor(30) as pool:
        nodes = list(pool.map(begin, range(150)))
        assert [node.query("SELECT a FROM t")[0][0] for node in nodes] == list(range(150))
        list(pool.map(quorumlite.Node.close, nodes))
