"""File operations that meet each other, a failover or a full disk."""

import os
import shutil
import sqlite3
from contextlib import closing

import pytest
from deployments import QUESTION, Deployment, LoadCommand, Member, rows_in, write_plain
from disks import small_disk
from machines import eventually
from problems import problem
from sites import RemoteError

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow


@slow
def test_the_last_of_two_quick_replacements_wins(deployment: Deployment) -> None:
    active = deployment.start_with([0])
    active.run("""
        import time
        done = threading.Event()

        def keep_reading():
            while not done.is_set():
                with contextlib.suppress(sqlite3.Error):
                    read()

        def replace_twice(value):
            write([-value], "../first.tmp")
            write([value], "../second.tmp")
            os.replace("first.tmp", "data/app.db")
            time.sleep(value % 20 / 1000)
            os.replace("second.tmp", "data/app.db")

        threading.Thread(target=keep_reading).start()
    """)
    for value in range(1, 81):
        assert active.run(f"replace_twice({value}); read()") == [value]
    active.run("done.set()")
    assert not active.kept()
    assert not deployment.lines("without Quorumlite")


@slow
def test_a_renamed_file_may_be_touched(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    active.run("db = connect(); insert(db, [2]); os.rename('data/app.db', 'data/b.db'); db.close()")
    (active.data / "b.db").touch()
    deployment.until_files([1, 2], "b.db")
    assert not deployment.lines("was dropped")


@slow
def test_a_database_that_was_moved_away_can_come_back(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    (active.data / "app.db").rename(active.folder / "away.db")
    deployment.until_logged("was dropped")
    (active.folder / "away.db").rename(active.data / "app.db")
    deployment.check_usable([1])


@slow
@pytest.mark.parametrize("choice", ["undo", "delete"])
def test_a_reused_name_stays_refused_after_a_failover(deployment: Deployment, choice: str) -> None:
    first = deployment.start_with([1])
    (first.data / "app.db").unlink()
    deployment.until_logged("was dropped")
    first.replace_file([7])
    first.stop()
    second = deployment.find_active()
    with pytest.raises(RemoteError, match="disk I/O error"):
        second.write([2])
    assert not second.is_healthy()
    if choice == "undo":
        LoadCommand.parse(second, problem(second.status(), "DATABASE_UNUSABLE")).run()
        first.spawn()
        first.until_line(QUESTION)
        assert [rows_in(file) for file in first.kept()] == [[7]]
        first.call("reject", first.node)
    else:
        (first.data / "app.db").unlink()
        deployment.start()
    eventually(lambda: all(member.is_healthy() for member in deployment.members))
    second.write([2])
    deployment.until_files([1, 2] if choice == "undo" else [2])


@slow
def test_a_rename_and_a_deletion_on_a_full_disk(single: Member) -> None:
    single.flags = ["--database", "first/", *single.flags]
    with small_disk(single.data, 8):
        single.start().write([1], "a.db")
        single.write([1], "b.db")
        # The log could otherwise build both again.
        single.stop()
        single.start().run("""
            both = [connect("a.db"), connect("b.db")]
            for db in both:
                insert(db, [2], padding=500_000)
            os.system("head -c 8388608 /dev/zero > data/filler")
            os.rename("data/a.db", "data/renamed.db")
            os.remove("data/b.db")
            for db in both:
                db.close()
            os.remove("data/filler")
        """)
        assert single.read("renamed.db") == [1, 2]
        single.write([3], "b.db")
        assert single.read("b.db") == [3]
        single.kill()


@slow
def test_the_commits_of_a_file_that_was_moved_away_after_a_kill_are_kept(single: Member) -> None:
    single.start().write([1])
    # The reader keeps the second commit in the WAL.
    single.run("reader = connect(); reader.executescript('BEGIN; SELECT * FROM t;'); write([2])")
    single.kill()
    moved = (single.data / "app.db").rename(single.folder / "moved.db")
    line = single.start().until_line("without its last commits")
    shutil.copy(line.split(" copy ")[1].split(" beside ")[0], f"{moved}-wal")
    assert rows_in(moved) == [1, 2]


def test_a_reader_never_sees_the_unfinished_transaction_of_a_new_file(single: Member) -> None:
    single.start()
    source = write_plain(single.folder / "source.db", [1] * 100, padding=3000)
    with closing(sqlite3.connect(source)) as db:
        db.executescript("PRAGMA cache_size = 5; BEGIN; UPDATE t SET v = 2;")
        for suffix in ("", "-journal"):
            shutil.copy(f"{source}{suffix}", single.data / f"app.db{suffix}")
    with pytest.raises(RemoteError, match="disk I/O error"):
        single.read(access="ro")
    assert single.read() == [1] * 100


def test_a_backup_is_copied_back_while_the_wal_has_every_page(single: Member) -> None:
    single.start().run("""
        db = connect()
        insert(db, [1])
        db.execute("VACUUM INTO 'backup'")
        insert(db, [2])
        db.executescript("PRAGMA wal_checkpoint; PRAGMA user_version = 1")
        insert(db, [3])
        os.utime("data/app.db")
        assert read() == [1, 2, 3]
        shutil.copyfile("backup", "data/app.db")
    """)
    assert single.read() == [1]


@slow
def test_a_machine_that_was_down_learns_of_a_reused_name(deployment: Deployment) -> None:
    first = deployment.start_with([1])
    late = deployment.standbys[0]
    late.stop()
    (first.data / "app.db").unlink()
    deployment.until_logged("was dropped")
    first.replace_file([7])
    first.stop()
    late.spawn()
    late.until_line(f"took its name on {first}")
