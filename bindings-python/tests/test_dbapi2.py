"""`dbapi2.connect` and `aio.connect` hand a node's database over to the real drivers."""

import asyncio
import gc
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import RunPython, check
from quorumlite import aio, dbapi2
from skips import import_or_skip


def test_the_module_has_the_names_of_sqlite3() -> None:
    names = {name for name in vars(sqlite3.dbapi2) if not name.startswith("_")}
    different = {name for name in names if getattr(dbapi2, name) is not getattr(sqlite3, name)}
    assert different == {"connect"}


def test_all_of_sqlite_works_on_the_connection(node: quorumlite.Node, tmp_path: Path) -> None:
    with closing(dbapi2.connect(tmp_path / "node")) as db, node.lock("job") as lock:
        assert type(db) is sqlite3.Connection
        db.create_function("twice", 1, lambda n: 2 * n)
        db.executescript("""
            ATTACH ':memory:' AS other;
            CREATE TABLE other.numbers AS SELECT 21 AS n;
            CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN UPDATE t SET v = twice(v); END;
        """)
        with db:
            db.execute(lock.guard)
            db.execute("INSERT INTO t(v) SELECT n FROM other.numbers WHERE uuid7() REGEXP '-7'")
        lock.release()
        with pytest.raises(sqlite3.OperationalError, match="LOCK_LOST"), db:
            db.executescript(f"BEGIN; DELETE FROM t; {lock.guard}; COMMIT")
    assert node.query("SELECT v FROM t") == [(42,)]


class Subclass(sqlite3.Connection):
    pass


@pytest.mark.parametrize("factory", [Subclass, partial(Subclass)])
@pytest.mark.parametrize("closes", [True, False])
@pytest.mark.filterwarnings("ignore:unclosed database")
def test_a_connection_holds_its_node_until_it_ends(
    tmp_path: Path, factory: Any, closes: bool
) -> None:
    db = dbapi2.connect(tmp_path, factory=factory, exclusive=True)
    assert type(db) is Subclass
    with pytest.raises(quorumlite.ConfigError, match="in use|open"):
        quorumlite.check(tmp_path)
    if closes:
        db.close()
    else:
        del db
        # A connection and its statement cache refer to each other.
        gc.collect()
    assert quorumlite.check(tmp_path).ok


def test_a_borrowed_node_stays_open(node: quorumlite.Node) -> None:
    dbapi2.connect(node).close()
    assert not node.closed
    with pytest.raises(TypeError, match="omit listen"):
        dbapi2.connect(node, listen="127.0.0.1:1")


def test_databases_in_memory_are_private_unless_named() -> None:
    def tables(name: str) -> list[Any]:
        with closing(dbapi2.connect(name, uri=True)) as first:
            first.execute("CREATE TABLE t(a)")
            with closing(dbapi2.connect(name, uri=True)) as second:
                (*_, file) = first.execute("PRAGMA database_list").fetchone()
                found = second.execute("SELECT name FROM sqlite_master").fetchall()
        assert not os.path.exists(file)
        return found

    assert tables(":memory:") == []
    assert tables("file:shared?mode=memory&cache=shared") == [("t",)]


def test_a_url_names_a_directory_and_its_options(tmp_path: Path) -> None:
    url = f"quorumlite://{tmp_path}/a%20b?node_id=n7&check_interval=9.5&transaction_mode=immediate"
    with closing(dbapi2.connect(url)) as db, quorumlite.open(tmp_path / "a b") as node:
        assert (node.status().node_id, db.isolation_level) == ("n7", "IMMEDIATE")
    for wrong, message in (
        ("quorumlite://host/data", "a local directory"),
        ("quorumlite:///data?secret=hidden&voters=x", "voters in the URL must be a number"),
        ("quorumlite:///data?secret=hidden&lisen=a:1", "no option lisen"),
        ("quorumlite:///data?secret=hidden&secret=b", "more than once"),
        ("quorumlite:///data?secret=hidden&transaction_mode=optimistic", "Database.session"),
        ("quorumlite:///data?secret=a#hidden", "%23"),
    ):
        with pytest.raises(sqlite3.OperationalError, match=message) as caught:
            dbapi2.connect(wrong)
        assert "hidden" not in str(caught.value)


def test_a_url_and_an_option_must_agree(tmp_path: Path) -> None:
    url = f"quorumlite:{tmp_path}/data?node_id=n7"
    with pytest.raises(sqlite3.OperationalError, match="node_id has one value in the URL"):
        dbapi2.connect(url, node_id="n8")
    assert not (tmp_path / "data").exists()
    dbapi2.connect(url, node_id="n7").close()


def test_a_node_does_not_show_the_secret_of_its_url(tmp_path: Path) -> None:
    with quorumlite.open(
        f"quorumlite:{tmp_path}?listen=127.0.0.1:0&secret=hidden-from-all-logs"
    ) as node:
        assert node.status().address is not None
        assert "hidden" not in repr(node)


def test_opentelemetry_traces_a_connection(tmp_path: Path) -> None:
    instrumentor = import_or_skip("opentelemetry.instrumentation.sqlite3").SQLite3Instrumentor()
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrumentor.instrument(tracer_provider=provider)
    try:
        with closing(dbapi2.connect(tmp_path / "data")) as db:
            db.cursor().execute("CREATE TABLE t(a)")
    finally:
        instrumentor.uninstrument()
    assert [span.name for span in exporter.get_finished_spans()] == ["CREATE"]
    with quorumlite.open(tmp_path / "data") as node:
        assert len(node.query("SELECT * FROM t")) == 0


@pytest.mark.usefixtures("node")
def test_a_file_uri_keeps_its_parameters(tmp_path: Path) -> None:
    uri = (tmp_path / "node").as_uri()
    with closing(dbapi2.connect(f"{uri}?mode=ro", uri=True)) as db:
        assert db.execute("SELECT * FROM t").fetchall() == []
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            db.execute("DELETE FROM t")
    with pytest.raises(sqlite3.OperationalError, match="unable to open"):
        dbapi2.connect(f"{uri}-missing?mode=rw", uri=True)
    with pytest.raises(sqlite3.OperationalError, match="without Quorumlite"):
        dbapi2.connect(f"{uri}?vfs={'win32' if os.name == 'nt' else 'unix'}", uri=True)


def test_threads_share_a_connection_or_have_their_own(tmp_path: Path) -> None:
    connect = partial(dbapi2.connect, tmp_path, isolation_level=None, check_same_thread=False)

    def write(number: int) -> None:
        with closing(connect()) as own:
            own.execute("INSERT INTO t VALUES (?)", [number])
        shared.execute(f"INSERT INTO t VALUES ({number})")

    with closing(connect()) as shared, ThreadPoolExecutor(4) as pool:
        shared.execute("CREATE TABLE t(v)")
        list(pool.map(write, range(40)))
        assert shared.execute("SELECT count(DISTINCT v), count(*) FROM t").fetchone() == (40, 80)


def test_aio_connect_returns_a_connection_of_aiosqlite(tmp_path: Path) -> None:
    aiosqlite = import_or_skip("aiosqlite")

    async def main() -> None:
        async with aio.open(tmp_path) as node:
            async with aio.connect(node) as first, aio.connect(tmp_path) as second:
                assert aio.Connection is aiosqlite.Connection
                assert isinstance(first, aio.Connection)
                await first.executescript("CREATE TABLE t(a); INSERT INTO t VALUES (7)")
                assert await second.execute_fetchall("SELECT a FROM t") == [(7,)]
            assert await node.query("SELECT a FROM t") == [(7,)]

    asyncio.run(main())


def test_the_native_api_needs_neither_driver(run_python: RunPython) -> None:
    script = """
        import sys
        sys.modules["_sqlite3"] = sys.modules["aiosqlite"] = None
        import quorumlite.aio

        assert not hasattr(quorumlite.aio, "Row")
        with quorumlite.open(":memory:") as node:
            try:
                node.query("SELECT a")
            except quorumlite.DatabaseError as error:
                print(error.code)
    """
    assert check(run_python(script)) == "SQLITE_ERROR\n"
