"""The WAL stays small despite readers, and the status names a reader that keeps it large."""

import contextlib
import os
import re
import sqlite3
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from harness import HANG, find_free_port
from machines import eventually
from problems import problem
from sites import Site

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")
only_linux = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

LIMIT = 32 << 20
# Each row has its own page, so an update adds 1 MiB to the WAL and little to the log.
ROWS = 256
CREATE = f"""
    CREATE TABLE t(n, padding);
    WITH s(id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM s LIMIT {ROWS})
    INSERT INTO t SELECT 1000, zeroblob(3000) FROM s
"""
UPDATES = "SELECT DISTINCT n - 1000 FROM t"
HELPERS = """
import contextlib, time
from concurrent.futures import ThreadPoolExecutor

def update(db, count):
    largest = 0
    for _ in range(count):
        db.execute("UPDATE t SET n = n + 1")
        largest = max(largest, os.path.getsize("data/app.db-wal"))
    return largest

def with_open_cursor():
    global cursor
    db = connect()
    db.execute("PRAGMA cache_size = 10")
    cursor = db.execute("SELECT n - 1000 FROM t")
    cursor.fetchone()
    return db

def read(db):
    db.execute("BEGIN")
    first = db.execute("SELECT n FROM t LIMIT 1").fetchall()
    time.sleep(0.1)
    assert db.execute("SELECT DISTINCT n FROM t").fetchall() == first
    db.execute("COMMIT")

def truncate(db):
    db.execute("PRAGMA busy_timeout = 0")
    db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    time.sleep(1)

@contextlib.contextmanager
def repeating(*steps):
    done = threading.Event()
    def repeat(number, step):
        time.sleep(number * 0.033)
        db = connect()
        while not done.is_set():
            step(db)
    results = ThreadPoolExecutor(len(steps)).map(repeat, range(len(steps)), steps)
    yield
    done.set()
    list(results)
"""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    yield from sites.standalone(tmp_path)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(tmp_path)


def prepare(site: Site, mode: str = "DELETE") -> None:
    site.sql(f"PRAGMA journal_mode = {mode}; {CREATE}")
    site.run(HELPERS)


@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_the_writers_own_cursor_does_not_hold_the_wal(site: Site, mode: str) -> None:
    prepare(site.start(), mode)
    # At 8 MiB, the node would begin to wait for the cursor.
    assert site.run("update(with_open_cursor(), 40)") < 8 << 20
    # The driver has already fetched the second row.
    assert site.run("cursor.fetchall()")[1:] == [[40]] * (ROWS - 2)
    assert site.plain(UPDATES) == [[40]]


@only_linux
@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_commits_with_an_open_cursor_leave_no_private_copies(site: Site, mode: str) -> None:
    prepare(site.start(), mode)
    descriptors = site.run("""
        db = with_open_cursor()
        for _ in range(8):
            db.execute("INSERT INTO t VALUES (0, zeroblob(1 << 20))")
        [os.readlink(entry) for entry in os.scandir("/proc/self/fd")]
    """)
    assert [path for path in descriptors if path.endswith("(deleted)")] == []
    assert site.run("db.execute('PRAGMA integrity_check').fetchall()") == [["ok"]]


@pytest.mark.parametrize(
    ("mode", "steps", "writers"),
    [
        ("DELETE", "read, read, read", "[connect()]"),
        *(
            pytest.param(*case, marks=pytest.mark.slow)
            for case in [
                ("WAL", "read, read, read, truncate", "[connect()]"),
                ("DELETE", "read, read, read", "[with_open_cursor()]"),
                ("DELETE", "read, read, read", "[connect() for _ in range(5)]"),
            ]
        ),
    ],
)
def test_writers_pause_for_overlapping_readers(
    site: Site, mode: str, steps: str, writers: str
) -> None:
    prepare(site.start(), mode)
    largest = site.run(f"""
        writers = {writers}
        threads = ThreadPoolExecutor(len(writers))
        with repeating({steps}):
            largest = max(threads.map(lambda db: update(db, 80 // len(writers)), writers))
        largest
    """)
    assert largest < LIMIT
    assert site.plain(UPDATES) == [[80]]


@only_linux
@pytest.mark.slow
def test_a_reader_that_never_ends_is_reported(site: Site) -> None:
    address = f"127.0.0.1:{find_free_port()}"
    site.flags += ["--health", address]
    prepare(site.start())
    site.run("db = connect(); update(db, 1)")
    with contextlib.closing(sqlite3.connect(site.data / "app.db")) as reader:
        reader.executescript("BEGIN; SELECT count(*) FROM t")
        size = site.run("update(db, 34)")
        eventually(lambda: site.status()["wal_bytes"] >= size > LIMIT)
        warning = problem(site.status(), "WAL_HELD")
        assert "app.db-wal" in warning
        assert f"(process {os.getpid()})" in warning
        assert warning.count("(process ") == 1
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=HANG) as response:
            metrics = response.read().decode()
        values = dict(re.findall(r"(?m)^quorumlite_wal_(\w+)\S* (\d+)", metrics))
        assert values == {"bytes": str(size), "held": "1"}
        eventually(lambda: f"(process {os.getpid()})" in site.errors())
        assert reader.execute(UPDATES).fetchall() == [(1,)]
    eventually(lambda: "the WAL is small again" in site.errors())
    assert (site.data / "app.db-wal").stat().st_size == 0


@only_linux
@pytest.mark.slow
def test_a_reader_holds_only_the_wal_of_its_own_machine(cluster: list[Site]) -> None:
    writer, reader, _ = sites.start(cluster)
    prepare(writer)
    reader.run(HELPERS)
    process = reader.run("with_open_cursor(); os.getpid()")
    assert writer.run("update(with_open_cursor(), 40)") < LIMIT
    assert f"(process {process})" in eventually(lambda: problem(reader.status(), "WAL_HELD"))
    assert problem(writer.status(), "WAL_HELD") is None
    assert reader.sql(UPDATES) == [[40]]
    assert reader.run("cursor.fetchall()") == [[0]] * (ROWS - 1)
