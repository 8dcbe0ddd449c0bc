"""The option `import_file`."""

import shutil
import sqlite3
import subprocess
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
import quorumlite
from conftest import HANG, RunPython, check, find_free_port, until


def write(file: Path, value: str) -> Path:
    with closing(sqlite3.connect(file)) as db, db:
        db.execute("CREATE TABLE IF NOT EXISTS t(v)")
        db.execute("INSERT INTO t VALUES (?)", [value])
    return file


def values(node: quorumlite.Node) -> list[object]:
    return [row[0] for row in node.query("SELECT v FROM t", consistency="linearizable")]


def address() -> str:
    return f"127.0.0.1:{find_free_port()}"


def test_imports_once_with_the_wal(tmp_path: Path, run_python: RunPython) -> None:
    crash = """
        import os, sqlite3
        db = sqlite3.connect("app.db")
        db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 'old' AS v")
        os._exit(0)
    """
    check(run_python(crash))
    file, wal = tmp_path / "app.db", tmp_path / "app.db-wal"
    before = file.read_bytes(), wal.read_bytes()
    with quorumlite.open(tmp_path / "n", import_file=file) as node:
        node.execute("INSERT INTO t VALUES ('new')")
    assert (file.read_bytes(), wal.read_bytes()) == before

    # This changes the bytes but not the content.
    with closing(sqlite3.connect(file)) as db:
        db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    with quorumlite.open(tmp_path / "n", import_file=file) as node:
        write(file, "plain")
        client = run_python("import quorumlite; quorumlite.open('n', import_file='app.db')")
        assert "has data that is not replicated" in client.stderr
    with pytest.raises(quorumlite.ConfigError) as raised:
        quorumlite.open(tmp_path / "n", import_file=file)
    assert raised.value.code == "CONFIG_LOAD"
    file.unlink()
    with quorumlite.open(tmp_path / "n", import_file=file) as node:
        assert values(node) == ["old", "new"]


def test_refuses_other_files(tmp_path: Path) -> None:
    (tmp_path / "text").write_text("not a database" * 100)
    with pytest.raises(quorumlite.ConfigError) as raised:
        quorumlite.open(tmp_path / "n", import_file=tmp_path / "text")
    assert raised.value.code == "CONFIG_LOAD"


def test_a_joiner_with_another_file_does_not_become_a_member(tmp_path: Path) -> None:
    first, file, other = address(), write(tmp_path / "a.db", "a"), write(tmp_path / "b.db", "b")
    options = {"listen": address(), "join": [first], "import_file": other, "timeout": HANG}
    with quorumlite.open(tmp_path / "a", listen=first, import_file=file) as leader:
        with pytest.raises(quorumlite.ConfigError) as raised:
            quorumlite.open(tmp_path / "b", **options)
        assert raised.value.code == "CONFIG_LOAD"
        assert len(leader.members()) == 1
        shutil.copy(file, other)
        with quorumlite.open(tmp_path / "b", **options) as joiner:
            assert values(joiner) == ["a"]


def open_peers(folder: Path, contents: list[str | None]) -> list[Future[quorumlite.Node]]:
    peers = [address() for _ in contents]

    def start(i: int) -> quorumlite.Node:
        name, file = f"n{i}", folder / f"{i}.db"
        if content := contents[i]:
            write(file, content)
        options = {"listen": peers[i], "peers": peers, "import_file": file, "timeout": HANG}
        return quorumlite.open(folder / name, node_id=name, **options)

    with ThreadPoolExecutor(len(peers)) as pool:
        return [pool.submit(start, i) for i in range(len(peers))]


def test_a_peer_with_the_file_creates_the_cluster(tmp_path: Path) -> None:
    a, b, c = (opened.result() for opened in open_peers(tmp_path, [None, "x", "x"]))
    with a, b, c:
        a.execute("INSERT INTO t VALUES ('y')")
        assert values(a) == values(b) == values(c) == ["x", "y"]


def test_peers_that_all_lack_the_file_create_no_cluster(tmp_path: Path) -> None:
    for opened in open_peers(tmp_path, [None, None, None]):
        with pytest.raises(quorumlite.ConfigError, match="does not exist"):
            opened.result()
    a, b, c = (opened.result() for opened in open_peers(tmp_path, [None, None, "x"]))
    with a, b, c:
        assert values(a) == values(b) == values(c) == ["x"]


@pytest.mark.slow
def test_peers_with_different_files_create_no_cluster(tmp_path: Path) -> None:
    for opened in open_peers(tmp_path, [None, "x", "y"]):
        with pytest.raises(quorumlite.ConfigError, match="different SQLite files"):
            opened.result()


@pytest.mark.slow
def test_concurrent_processes_repeat_a_killed_import(tmp_path: Path) -> None:
    with closing(sqlite3.connect(write(tmp_path / "app.db", "x"))) as db, db:
        for _ in range(17):
            db.execute("INSERT INTO t SELECT randomblob(100) FROM t")
    script = """if True:
        import quorumlite
        with quorumlite.open("n", import_file="app.db", timeout=60) as node:
            node.execute("INSERT INTO t VALUES (1)")
    """
    command = [sys.executable, "-c", script]
    with subprocess.Popen(command, cwd=tmp_path) as killed:
        until((tmp_path / "n/quorumlite.boot").exists)
        killed.kill()
    processes = [subprocess.Popen(command, cwd=tmp_path) for _ in range(3)]
    assert [process.wait() for process in processes] == [0, 0, 0]
    with quorumlite.open(tmp_path / "n") as node:
        assert node.query("SELECT count(*) FROM t")[0][0] == 2**17 + 3
