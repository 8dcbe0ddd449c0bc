"""Backups as standard SQLite files and dumps."""

import asyncio
import contextlib
import gzip
import io
import sqlite3
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import until
from quorumlite import aio


def test_a_backup_is_a_standard_sqlite_file(node: quorumlite.Node, tmp_path: Path) -> None:
    node.execute("INSERT INTO t(v) VALUES ('a')")
    path = tmp_path / "copy.db"
    made = node.backup(path)
    assert made == quorumlite.BackupSummary(node.status().applied_index, path.stat().st_size, [])
    with pytest.raises(quorumlite.ConfigError) as refused:
        node.backup(path)
    assert refused.value.code == "CONFIG_EXISTS"
    node.backup(str(path), overwrite=True, vacuum=True)
    with contextlib.closing(sqlite3.connect(path)) as copy:
        assert copy.execute("SELECT v FROM t").fetchall() == [("a",)]
        assert copy.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_an_encrypted_backup_loads_only_with_its_key(node: quorumlite.Node, tmp_path: Path) -> None:
    key = "the key of this backup"
    path = tmp_path / "backup"
    node.execute("INSERT INTO t(v) VALUES ('a')")
    node.backup(path, key=key)
    with pytest.raises(quorumlite.ConfigError, match="is encrypted"):
        node.load(path)
    for source in path, io.BytesIO(path.read_bytes()):
        node.execute("DELETE FROM t")
        node.load(source, key=key)
        assert node.query_value("SELECT v FROM t") == "a"


def test_loading_changes_no_file_of_an_open_database(node: quorumlite.Node, tmp_path: Path) -> None:
    with contextlib.closing(sqlite3.connect(tmp_path / "plain.db")) as plain:
        plain.executescript("PRAGMA journal_mode = WAL; CREATE TABLE u AS SELECT 7")
        before = {path: path.read_bytes() for path in tmp_path.glob("plain.db*")}
        node.load(tmp_path / "plain.db")
        assert [path for path in before if path.read_bytes() != before[path]] == []
    assert node.query("SELECT * FROM u")[0][0] == 7


def test_a_dump_is_loaded_by_sqlite3_and_by_a_node(node: quorumlite.Node, tmp_path: Path) -> None:
    node.execute("INSERT INTO t(v) VALUES (?)", ["it's\r\n"])
    path = tmp_path / "dump.sql"

    async def run() -> None:
        async with aio.open(":memory:") as other:
            node.backup(path, format="sql")
            await other.execute_script_file(path)
            assert (await other.query("SELECT v FROM t"))[0][0] == "it's\r\n"
            await other.backup(tmp_path / "other.db")

    asyncio.run(run())
    with quorumlite.open(":memory:", import_file=tmp_path / "other.db") as again:
        assert len(again.query("SELECT v FROM t")) == 1
    with contextlib.closing(sqlite3.connect(":memory:")) as copy:
        copy.executescript(path.read_bytes().decode())
        assert copy.execute("SELECT v FROM t").fetchall() == [("it's\r\n",)]
    with pytest.raises(quorumlite.ConfigError, match='use "sqlite" or "sql"'):
        node.backup(path, format="zip")  # type: ignore[arg-type]


def test_loading_a_file_replaces_the_database(node: quorumlite.Node, tmp_path: Path) -> None:
    path = tmp_path / "other.db"
    with contextlib.closing(sqlite3.connect(path)) as other:
        other.executescript("CREATE TABLE other(a); INSERT INTO other VALUES (1), (2)")
    loaded = node.load(path)
    assert loaded.index == node.status().applied_index
    assert node.query("SELECT name FROM sqlite_schema")[0][0] == "other"

    async def run() -> None:
        async with aio.open(":memory:") as again:
            await again.load(str(path))
            assert (await again.query("SELECT count(*) FROM other"))[0][0] == 2

    asyncio.run(run())
    with pytest.raises(quorumlite.ConfigError) as refused:
        node.load(tmp_path / "none.db")
    assert refused.value.code == "CONFIG_LOAD"
    assert len(node.query("SELECT a FROM other")) == 2


def test_backup_and_load_accept_file_objects(node: quorumlite.Node) -> None:
    node.execute("INSERT INTO t(v) VALUES (zeroblob(1500000))")
    out, updates = io.BytesIO(), list[quorumlite.BackupProgress]()
    made = node.backup(out, compress=True, progress=updates.append)
    assert made.bytes == out.tell() < 100_000
    plain = gzip.decompress(out.getvalue())
    assert updates[-1] == quorumlite.BackupProgress("compress", len(plain), len(plain))

    class Narrow(io.RawIOBase):
        taken = b""

        def write(self, chunk: Any) -> int:
            self.taken += chunk[:300_000]
            return min(len(chunk), 300_000)

    narrow = Narrow()
    assert node.backup(narrow).bytes == len(narrow.taken)
    node.execute("DELETE FROM t")
    node.load(io.BytesIO(narrow.taken))
    assert len(node.query("SELECT id FROM t")) == 1

    async def run() -> None:
        async with aio.open(":memory:") as other:
            reader = asyncio.StreamReader()
            reader.feed_data(out.getvalue())
            reader.feed_eof()
            await other.load(reader)
            again = io.BytesIO()
            await other.backup(again, format="sql")
            assert b"INSERT INTO" in again.getvalue()

    asyncio.run(run())


def test_a_failing_file_object_changes_nothing(node: quorumlite.Node, tmp_path: Path) -> None:
    class Broken:
        chunks = iter([b"SQLite format 3\0"])

        def read(self, _size: int = 0, /) -> bytes:
            return next(self.chunks)

        def write(self, _piece: bytes, /) -> None:
            raise BrokenPipeError

    with pytest.raises(BrokenPipeError):
        node.backup(Broken())
    with pytest.raises(StopIteration):
        node.load(Broken())
    with pytest.raises(TypeError, match="binary mode"):
        node.backup(io.StringIO())  # type: ignore[arg-type]
    assert len(node.query("SELECT * FROM t")) == 0
    until(lambda: not list((tmp_path / "node").glob("quorumlite.scratch-*")))


def test_load_warns_about_foreign_keys(node: quorumlite.Node, tmp_path: Path) -> None:
    node.execute("CREATE TABLE child(parent REFERENCES t ON DELETE CASCADE)")
    node.backup(tmp_path / "copy.db")
    with pytest.warns(UserWarning, match="foreign keys of child .* rqlite_defaults") as warned:
        node.load(tmp_path / "copy.db")
    assert warned[0].filename == __file__
