import atexit
import multiprocessing
import multiprocessing.util
from multiprocessing.connection import Connection
from pathlib import Path

import pytest
import quorumlite


def write(where: str, value: int) -> int:
    with quorumlite.open(where) as node:
        node.execute("CREATE TABLE IF NOT EXISTS t(a)")
        node.execute("INSERT INTO t VALUES (?)", [value])
        return int(node.query("SELECT sum(a) FROM t")[0][0])


def fail(where: str) -> None:
    with quorumlite.open(where) as node:
        node.execute("INSERT INTO nowhere VALUES (1)")


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_workers_with_nodes_of_their_own(tmp_path: Path, method: str) -> None:
    if method not in multiprocessing.get_all_start_methods():
        pytest.skip(f"this system has no {method}")
    with quorumlite.open(tmp_path / "mine") as node:
        node.execute("CREATE TABLE t(a)")
        with multiprocessing.get_context(method).Pool(2) as pool:
            sums = pool.starmap(write, [(str(tmp_path / f"n{i}"), i) for i in range(4)])
            # An exception keeps all its fields.
            with pytest.raises(quorumlite.ProgrammingError) as e:
                pool.apply(fail, (str(tmp_path / "n0"),))
            assert (e.value.kind, e.value.code) == ("Sql", "SQLITE_ERROR")
            pool.close()
            pool.join()
        assert sums == [0, 1, 2, 3]
        node.execute("INSERT INTO t VALUES (1)")


open_until_the_end = []


def end_with_a_node_open(where: str, pipe: Connection) -> None:
    node = quorumlite.open(where)
    open_until_the_end.append(node)
    atexit.register(lambda: pipe.send(node.closed))
    multiprocessing.util.Finalize(None, lambda: pipe.send(node.closed), exitpriority=0)
    # The last one of all.
    multiprocessing.util.Finalize(None, lambda: pipe.send(node.closed), exitpriority=-1000)


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_worker_that_ends_closes_its_nodes(tmp_path: Path, method: str) -> None:
    """It does so after the application's exit handlers and finalizers, which may use them."""
    if method not in multiprocessing.get_all_start_methods():
        pytest.skip(f"this system has no {method}")
    context = multiprocessing.get_context(method)
    pipe, theirs = context.Pipe()
    worker = context.Process(target=end_with_a_node_open, args=(str(tmp_path / "n"), theirs))
    worker.start()
    assert [pipe.recv() for _ in range(3)] == [False, False, True]
    worker.join()
    assert worker.exitcode == 0
