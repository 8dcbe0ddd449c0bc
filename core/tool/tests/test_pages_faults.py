"""Real processes under `quorumlite run` are killed, and their files damaged, at random.

QUORUMLITE_FAULTS=500 sets the number of kills in each test, and half the number of bit flips.
"""

import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import sites
from machines import eventually
from sites import RemoteError, Site, flip_bit, start
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals")

FAULTS = int(os.environ.get("QUORUMLITE_FAULTS", "5"))
SCHEMA = """
    CREATE TABLE t(id TEXT PRIMARY KEY, bytes);
    CREATE TABLE total(n);
    INSERT INTO total VALUES (0)
"""
# Three threads write, and one reads. They record each outcome in the file `outcomes`.
WORKLOAD = """
    import random, time, uuid
    stop, outcomes = threading.Event(), os.open("outcomes", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def record(outcome, key):
        os.write(outcomes, f"{outcome} {key}\\n".encode())

    def work(writes):
        db = connect()
        while not stop.wait(random.random() / 50):
            key, outcome = uuid.uuid4().hex, "committed"
            try:
                db.execute("BEGIN")
                ((n,),) = db.execute("SELECT n FROM total").fetchall()
                if writes:
                    db.execute("INSERT INTO t VALUES (?, randomblob(300))", (key,))
                    db.execute("UPDATE total SET n = ?", (n + 1,))
                else:
                    ((count, key),) = db.execute("SELECT count(*), max(id) FROM t").fetchall()
                    outcome = "inconsistent" if count != n else "committed" if key else "unknown"
                db.execute("COMMIT")
            except sqlite3.OperationalError as error:
                outcome = "failed" if writes and error.sqlite_errorcode != 25610 else "unknown"
                db.rollback()
            except sqlite3.DatabaseError:
                outcome = "inconsistent"
            record(outcome, key)

    threads = [threading.Thread(target=work, args=[n > 0]) for n in range(4)]
    for thread in threads:
        thread.start()
"""


@pytest.fixture
def three(tmp_path: Path) -> Iterator[list[Site]]:
    yield from sites.cluster(tmp_path, MAX_LOG_BYTES=str(1 << 20))


@pytest.fixture
def sharing(tmp_path: Path) -> Iterator[list[Site]]:
    """Three `run` on one folder. The first to start owns the node, and another takes it over."""
    sharing = [Site(tmp_path) for _ in range(3)]
    yield sharing
    for site in sharing:
        site.kill()


def outcomes(group: list[Site], wanted: str) -> set[str]:
    text = "".join((site.folder / "outcomes").read_text() for site in group)
    lines = [line.split() for line in text.splitlines()]
    return {key for outcome, key in lines if outcome == wanted}


def check(group: list[Site]) -> None:
    for site in group:
        site.run("stop.set(); [thread.join() for thread in threads]")
    assert not outcomes(group, "inconsistent")
    committed, failed = outcomes(group, "committed"), outcomes(group, "failed")
    for site in group:
        assert site.sql("PRAGMA integrity_check") == [["ok"]]
        keys = {key for (key,) in site.sql("SELECT id FROM t")}
        assert committed <= keys
        assert not failed & keys
        assert site.sql("SELECT n FROM total") == [[len(keys)]]
        assert not list(site.data.glob("*kept*"))
    print(f"{len(committed)} commits were acknowledged, and {len(failed)} failed")


@pytest.mark.parametrize("arrangement", ["three", "sharing"])
def test_kills_lose_nothing(arrangement: str, request: pytest.FixtureRequest) -> None:
    group: list[Site] = start(request.getfixturevalue(arrangement))
    group[0].sql(SCHEMA)
    for site in group:
        site.run(WORKLOAD)
    for _ in range(FAULTS):
        victims = random.sample(group, random.choice([1, 1, 2, 3]))
        recorded = victims[0].folder / "outcomes"
        size = recorded.stat().st_size
        eventually(lambda: b"committed" in recorded.read_bytes()[size:])  # noqa: B023
        time.sleep(random.random() / 10)
        for site in victims:
            site.kill()
        for site in start(victims):
            site.run(WORKLOAD)
    check(group)


@pytest.mark.skipif(sys.platform != "linux", reason="needs strace")
@pytest.mark.parametrize("side", ["enter", "exit"])
@pytest.mark.slow
def test_the_owner_is_killed_at_each_step_of_apply(sharing: list[Site], side: str) -> None:
    """strace holds the apply thread before or after its n-th write, while others continue."""
    if not shutil.which("strace"):
        skip_without("strace")
    start(sharing)[0].sql(SCHEMA)
    for step in range(1, 6):
        pid = sharing[0].status()["owner_pid"]
        (owner,) = [site for site in sharing if site.process and site.process.pid == pid]
        tasks = Path(f"/proc/{pid}/task").iterdir()
        (thread,) = [it.name for it in tasks if "appl" in (it / "comm").read_text()]
        trace = owner.folder / f"trace{step}"
        hold = f"inject=pwrite64:delay_{side}=600s:when={step}"
        command = ["strace", "-o", trace, "-e", "trace=pwrite64", "-e", hold, "-p", thread]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as strace:
            try:
                assert strace.stderr
                if "attached" not in strace.stderr.readline():
                    skip_without("the right to trace processes")
                for site in sharing:
                    site.run(WORKLOAD)
                eventually(lambda: trace.read_text().count("pwrite64(") >= step)  # noqa: B023
                # The readers of the other processes meet the files in this state.
                time.sleep(0.1)
                owner.signal(signal.SIGKILL)
            finally:
                strace.kill()
        owner.kill()
        owner.start().run(WORKLOAD)
        check(sharing)


def restart(site: Site) -> bool:
    """Start the site, choose the cluster's data if it asks, and return whether it has asked."""
    logged = len(site.errors())
    site.spawn()
    eventually(lambda: re.search("waits until you choose|active: ", site.errors()[logged:]))
    has_asked = "waits until you choose" in site.errors()[logged:]
    if has_asked:
        site.tool("reject", site.node)
    site.wait()
    return has_asked


def test_a_damaged_file_without_its_checksums_may_be_the_users(three: list[Site]) -> None:
    a, b, _ = start(three)
    a.sql("CREATE TABLE t AS SELECT 'stored' AS a")
    b.until_plain("SELECT a FROM t", [["stored"]])
    b.stop()
    flip_bit(b.data / "app.db", (b.data / "app.db").read_bytes().index(b"stored"))
    for checksums in b.node.glob("databases/*.checksums"):
        flip_bit(checksums, 0)
    assert restart(b)
    assert b.sql("SELECT a FROM t") == [["stored"]]


def test_flipped_bits_are_repaired(three: list[Site]) -> None:
    a, b, _ = start(three)
    names = [f"{n}.db" for n in range(10)]
    fill = "INSERT INTO t VALUES (hex(randomblob(9)), randomblob(5000))"
    content = "PRAGMA integrity_check; SELECT id, hex(bytes) FROM t ORDER BY id"
    for name in names:
        a.sql(SCHEMA, name)
    has_damaged_checksums = False
    for _ in range(2 * FAULTS // len(names)):
        # An open connection keeps the commits in the WAL.
        b.run(f"kept = [connect(name) for name in {names[::2]}]")
        for name in names:
            a.sql(f"DELETE FROM t WHERE random() % 4 = 0; {fill}", name)
            # A damaged free page is noticed only by the commit that uses it, which then fails.
            with contextlib.suppress(RemoteError):
                b.sql(fill, name)
        is_down = random.random() < 0.5
        if is_down:
            b.kill()
        for name in names:
            files = [b.data / name, b.data / f"{name}-wal", *b.node.glob("databases/*.checksums")]
            files = [file for file in files if file.exists() and file.stat().st_size]
            file = random.choice(files[:2] if random.random() < 0.8 else files)
            has_damaged_checksums |= file.suffix == ".checksums"
            with contextlib.suppress(ValueError, FileNotFoundError):
                flip_bit(file, random.randrange(file.stat().st_size), random.randrange(8))
        if is_down and restart(b):
            assert has_damaged_checksums
        for name in names:
            assert b.sql(content, name) == a.sql(content, name)
