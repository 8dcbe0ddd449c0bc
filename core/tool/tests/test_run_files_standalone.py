"""A standalone node accepts what plain SQLite accepts, and any node replays its log."""

import json
import os
import signal
from pathlib import Path

import pytest
from deployments import Deployment, Member, remove_journals, rows_in, until_equal, write_plain
from machines import eventually

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow


def write_steadily(member: Member, mode: str, seconds: float) -> list[int]:
    """Return the committed rows.

    Every two seconds, a node syncs its files and no longer needs the log to recover from a crash.
    While the commits continue, they are still only in the WAL.
    """
    member.write([0])
    member.run(f"""
        import itertools, time
        db = open_in({mode!r})
        end = time.monotonic() + {seconds}
        for value in itertools.count(1):
            time.sleep(0.02)
            insert(db, [value])
            if time.monotonic() > end:
                break
    """)
    return list(range(member.run("value") + 1))


@pytest.mark.parametrize(
    ("mode", "seconds"),
    [("wal", 0), pytest.param("wal", 6, marks=slow), pytest.param("delete", 6, marks=slow)],
)
def test_the_log_replaces_a_wal_that_was_deleted_after_a_kill(
    single: Member, mode: str, seconds: float
) -> None:
    single.start()
    rows = write_steadily(single, mode, seconds)
    single.kill()
    (single.data / "app.db-wal").unlink()
    single.start()
    single.write([-1])
    assert single.read() == [*rows, -1]
    assert not single.kept()


@slow
def test_the_log_replaces_the_wals_of_a_whole_cluster(deployment: Deployment) -> None:
    rows = write_steadily(deployment.start(), "wal", seconds=6)
    standbys = deployment.standbys
    for member in deployment.members:
        member.kill()
        (member.data / "app.db-wal").unlink()
    # These have never made a checkpoint, and must not depend on the third machine's file.
    for standby in standbys:
        standby.spawn()
    assert deployment.find_active().read() == rows
    deployment.start()
    deployment.check_usable(rows)


@pytest.mark.parametrize("end", ["stop", pytest.param("kill", marks=slow)])
def test_a_file_can_be_deleted_while_the_node_is_stopped(
    single: Member, tmp_path: Path, end: str
) -> None:
    single.start()
    for name in ("app.db", "cache.db", "never-opened-again.db"):
        single.write([1], name)
    if end == "kill":
        # A file whose creation is not synced yet is rebuilt, because a power cut can lose it.
        single.stop()
        single.start()
        single.read("cache.db")
    getattr(single, end)()
    for name in ("cache.db", "never-opened-again.db"):
        (single.data / name).unlink()
    backups = tmp_path / "backups"
    single.variables["QUORUMLITE_BACKUPS"] = str(backups)
    single.start()
    single.write([2], "cache.db")
    assert single.read("cache.db") == [2]
    single.until_line('the database "cache.db" was dropped')
    eventually(lambda: single.status()["backup_index"])
    assert single.is_healthy()
    single.stop()
    assert json.loads(single.tool("verify", "--json", backups))["ok"]
    single.tool("restore", backups, "restored.db", "--database", "cache.db")
    assert rows_in(single.folder / "restored.db") == [2]


@slow
@pytest.mark.parametrize("state", ["running", "stopped", "killed"])
@pytest.mark.parametrize("origin", ["foreign", "backup"])
def test_a_replaced_file_becomes_the_database(single: Member, state: str, origin: str) -> None:
    single.start()
    single.write([1])
    replacement = single.folder / "replacement.db"
    if origin == "backup":
        single.plain(f"VACUUM INTO '{replacement}'")
    else:
        write_plain(replacement, [1])
    single.write([2])
    if state != "running":
        single.stop(signal.SIGKILL if state == "killed" else signal.SIGTERM)
        remove_journals(single.data / "app.db")
    replacement.replace(single.data / "app.db")
    if state != "running":
        single.start()
    single.write([3])
    single.until_line('the database "app.db" was replaced')
    single.kill()
    single.start()
    assert single.read() == [1, 3]


@slow
def test_files_can_be_written_renamed_and_rolled_back_while_the_node_is_stopped(
    single: Member,
) -> None:
    single.start()
    for name in ("written.db", "a.db", "rolled-back.db"):
        single.write([1], name)
    single.stop()
    earlier = (single.data / "rolled-back.db").read_bytes()
    single.start()
    single.write([2], "rolled-back.db")
    single.stop()
    write_plain(single.data / "written.db", [2])
    (single.data / "a.db").rename(single.data / "b.db")
    (single.data / "rolled-back.db").write_bytes(earlier)
    single.start()
    assert single.read("written.db") == [1, 2]
    assert single.read("b.db") == [1]
    assert single.read("rolled-back.db") == [1]
    until_equal(single.databases, {"written.db", "b.db", "rolled-back.db"})
    assert single.is_healthy()


@slow
def test_a_foreign_file_may_take_a_dropped_name(single: Member) -> None:
    single.start()
    single.write([1])
    (single.data / "app.db").unlink()
    single.until_line('the database "app.db" was dropped')
    single.replace_file([7])
    single.write([8])
    assert single.read() == [7, 8]
