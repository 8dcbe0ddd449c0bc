"""`run --files`: syncs, and commits to other SQLite files, wait until the files are replicated."""

import os
import signal
import sys

import pytest
from deployments import Deployment, Member
from folders import describe, fail_over
from harness import HANG
from sites import RemoteError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

OPTIONS = ("--database", "data/app.db", "--files", "data")
# Sending it takes far longer than the kill that follows.
LARGE = 8_000_000


def start(deployment: Deployment) -> Member:
    deployment.use_single_file("--files", "data")
    active = deployment.start_with([0])
    active.run(f"import mmap; content = os.urandom({LARGE})")
    return active


def run_and_die(deployment: Deployment, code: str) -> Member:
    active = deployment.active
    active.send(f"{code}\nos.killpg(0, 9)")
    assert active.process
    active.process.wait(HANG)
    return fail_over(deployment)


def start_alone(single: Member, *flags: str) -> Member:
    single.flags = [*OPTIONS, *flags]
    single.node = single.data / "app.db.quorumlite"
    return single.start()


WRITE = "file = open('data/new', 'wb', buffering=0); file.write(content)"


@pytest.mark.parametrize(
    "code",
    [
        f"{WRITE}; os.fsync(file)",
        f"{WRITE}; os.fdatasync(file)",
        f"{WRITE}; os.system('sync data/new')",
        "file = open('outside', 'wb', buffering=0); file.write(content)"
        "; os.rename('outside', 'data/new'); os.fsync(os.open('data', os.O_RDONLY))",
    ],
    ids=["fsync", "fdatasync", "another program", "folder"],
)
def test_a_synced_file_survives_a_failover(deployment: Deployment, code: str) -> None:
    active = start(deployment)
    successor = run_and_die(deployment, code)
    assert (successor.data / "new").stat().st_size == LARGE
    assert describe(successor.data) == describe(active.data)


@pytest.mark.parametrize("sync", ["mapped.flush()", "os.fsync(file)"])
def test_a_sync_covers_the_writes_through_mmap(deployment: Deployment, sync: str) -> None:
    start(deployment).run("""
        file = open("data/mapped", "w+b", buffering=0); file.write(b"old text")
        mapped = mmap.mmap(file.fileno(), 0); write([1])
    """)
    successor = run_and_die(deployment, f"mapped[:3] = b'new'; {sync}")
    assert (successor.data / "mapped").read_text() == "new text"


@pytest.mark.parametrize(("mode", "syncs"), [("DELETE", "FULL"), ("WAL", "NORMAL"), ("WAL", "OFF")])
def test_the_commits_to_another_sqlite_file_survive_a_failover(
    deployment: Deployment, mode: str, syncs: str
) -> None:
    start(deployment).run(f"db = open_in({mode!r}, 'second.db')")
    code = f"""
db.execute("PRAGMA synchronous = {syncs}")
for value in range(10): insert(db, [value])
insert(db, [10], 3_000_000)"""
    assert run_and_die(deployment, code).read("second.db") == list(range(11))


def test_a_sync_fails_if_its_file_is_not_replicated(single: Member) -> None:
    start_alone(single, "--max-file-bytes=100000", "--exclude=*.log")
    single.run("write([1], 'second.db'); file = open('data/big', 'wb', buffering=0)")
    with pytest.raises(RemoteError, match="Input/output error"):
        single.run("file.write(bytes(100_001)); os.fsync(file)")
    assert "Raise --max-file-bytes" in single.until_line("error: ")
    single.run("db = connect('second.db'); db.execute('PRAGMA synchronous = OFF')")
    with pytest.raises(RemoteError, match="disk I/O error"):
        single.run("insert(db, [2])")
    single.run("os.fsync(open('data/excluded.log', 'w'))")
    single.run("file.truncate(1); os.fsync(file)")


def test_the_sync_of_another_file_needs_no_node(single: Member) -> None:
    start_alone(single)
    assert single.process
    os.kill(single.process.pid, signal.SIGSTOP)
    try:
        single.run("os.fsync(open('database', 'w')); os.fsync(os.open('.', os.O_RDONLY))")
    finally:
        os.kill(single.process.pid, signal.SIGCONT)


def test_a_sync_fails_on_a_standby(deployment: Deployment) -> None:
    active = start(deployment)
    command = ["run", *OPTIONS[:2], "--once", "--", "sh", "-c", "echo >data/new && sync data/new"]
    active.tool(*command)
    standby = deployment.standbys[0]
    standby.until_file([0])
    refused = standby.call(*command)
    assert refused.returncode == 1
    assert "does not run on this machine" in refused.stderr
