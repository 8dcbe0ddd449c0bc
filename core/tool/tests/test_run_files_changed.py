"""In a cluster, an existing database changes only through a commit or `load`."""

import contextlib
import os
import shutil
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest
from deployments import (
    Deployment,
    LoadCommand,
    Member,
    overwrite,
    remove_journals,
    rows_in,
    until_equal,
    write_plain,
)
from machines import eventually
from problems import problem
from sites import RemoteError
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow


def git(member: Member, *arguments: str) -> None:
    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    subprocess.run(
        ["git", *identity, *arguments], cwd=member.folder, capture_output=True, check=True
    )


@pytest.mark.parametrize(
    "command",
    [
        "git reset --hard",
        pytest.param("rsync -a old.db data/app.db", marks=slow),
        pytest.param("cp -p old.db data/app.db", marks=slow),
    ],
)
def test_a_deployment_that_brings_an_old_file_changes_nothing(
    deployment: Deployment, tmp_path: Path, command: str
) -> None:
    program, *arguments = command.split()
    if not shutil.which(program):
        skip_without(program)
    first = deployment.members[0]
    shutil.copy2(write_plain(first.data / "app.db", [1]), first.folder / "old.db")
    if program == "git":
        git(first, "init")
        git(first, "add", "data/app.db")
        git(first, "commit", "-m", "Add the database")
    deployment.back_up_to(tmp_path / "backups")
    if deployment.start() is not first:
        deployment.move_to(first)
    first.write([2, 3])

    subprocess.run([program, *arguments], cwd=first.folder, check=True)

    deployment.check_usable([1, 2, 3])
    assert not deployment.lines('" was replaced')

    def backed_up() -> object:
        restored = tmp_path / "restored.db"
        restored.unlink(missing_ok=True)
        first.call("restore", tmp_path / "backups", restored, "--database", "app.db")
        return rows_in(restored)

    until_equal(backed_up, [1, 2, 3, -1])


@pytest.mark.parametrize("is_opened", [True, pytest.param(False, marks=slow)])
def test_four_overwritten_bytes_reach_no_replica(deployment: Deployment, is_opened: bool) -> None:
    active = deployment.start()
    active.run("""
        db = connect()
        db.execute("CREATE TABLE t(v, padding)")
        db.execute("CREATE INDEX by_padding ON t(padding)")
        db.execute("INSERT INTO t VALUES (1, 'needle')")
        db.close()
    """)
    path = active.data / "app.db"
    eventually(lambda: b"needle" in path.read_bytes())
    # The row then differs from its index, which `PRAGMA quick_check` does not notice.
    overwrite(path, path.read_bytes().index(b"needle"), b"XXXX")
    if not is_opened:
        active.until_line("was set aside")
    assert active.sql("PRAGMA integrity_check") == [["ok"]]
    deployment.check_usable([1])


@pytest.mark.parametrize(
    "role", ["active", pytest.param("standby", marks=slow), pytest.param("stopped", marks=slow)]
)
def test_a_replaced_file_is_set_aside_and_the_named_command_loads_it(
    deployment: Deployment, role: str
) -> None:
    active = deployment.start_with([1])
    member = active if role == "active" else deployment.standbys[0]
    if role == "stopped":
        member.stop()
    member.replace_file([7])
    deployment.start()

    deployment.check_usable([1])
    kept = member.until_kept([7])
    command = LoadCommand.parse(member, member.until_line("was set aside"))
    assert command.file == kept
    until_equal(lambda: member.status()["kept_files"], [str(kept)])
    warning = problem(member.status(), "DATABASE_ATTENTION")
    assert kept.name in warning
    assert "quorumlite load --replace" in warning
    assert member.is_healthy()

    command.run()
    deployment.check_usable([7])


@slow
@pytest.mark.parametrize("connection", ["closed", "open"])
def test_a_truncated_file_is_restored(deployment: Deployment, connection: str) -> None:
    active = deployment.start_with([1])
    active.run("db = open_in('wal'); insert(db, [2])")
    if connection == "closed":
        active.run("db.close()")
    os.truncate(active.data / "app.db", 0)
    deployment.check_usable([1, 2])
    assert not deployment.lines("was dropped")


@slow
def test_the_wal_of_a_killed_member_does_not_overwrite_another_file(deployment: Deployment) -> None:
    deployment.start_with([1])
    standby = deployment.standbys[0]
    standby.kill()
    # The WAL has every page of so new a database, and therefore hides those of the other file.
    standby.replace_file([7])
    deployment.start()
    deployment.check_usable([1])
    standby.until_kept([7])


@slow
def test_no_machine_overrules_the_others_when_all_are_active(deployment: Deployment) -> None:
    deployment.configure("--database", "data/", instances="all")
    deployment.spawn()
    deployment.find_active().write([1])
    deployment.until_files([1])
    for member in deployment.members:
        member.wait().replace_file([7])
        assert member.read() == [1]
        member.until_kept([7])
    deployment.check_usable([1])


@slow
def test_an_old_file_on_every_running_machine_loses_nothing(deployment: Deployment) -> None:
    deployment.start_with([1, 2])
    for member in deployment.members:
        member.replace_file([7])
    deployment.check_usable([1, 2])


@slow
def test_a_database_that_no_member_has_is_refused_until_it_is_loaded(
    deployment: Deployment, tmp_path: Path
) -> None:
    backups = tmp_path / "backups"
    deployment.back_up_to(backups)
    for member in deployment.members:
        member.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(1 << 20)
    active = deployment.start_with([1])
    # Otherwise the log could rebuild the file.
    index = active.status()["applied_index"]
    for value in range(4):
        active.write([value], "other.db", padding=3 << 20)
    eventually(
        lambda: all(member.status()["purged_index"] > index for member in deployment.members)
    )
    restore = ["restore", backups, "restored.db", "--database", "app.db"]
    eventually(
        lambda: (
            active.call("restore", backups, "probe.db", "--database", "other.db").returncode == 0
        )
    )
    deployment.stop()
    for member in deployment.members:
        remove_journals(member.data / "app.db")
        member.replace_file([7])

    active = deployment.start()
    with pytest.raises(RemoteError):
        active.write([2])
    for member in deployment.members:
        error = eventually(lambda member=member: problem(member.status(), "DATABASE_UNUSABLE"))
        assert "quorumlite load" in error
        assert "quorumlite restore" in error
        assert not member.is_healthy()
        assert [7] in map(rows_in, [member.data / "app.db", *member.kept()])
    deployment.check_usable([0, 1, 2, 3], "other.db")

    active.tool(*restore)
    active.load(active.folder / "restored.db")
    deployment.check_usable([1])
    for member in deployment.members:
        eventually(member.is_healthy)
        member.until_kept([7])


@pytest.mark.parametrize("copy", [pytest.param("shutil.copyfile", marks=slow), "os.replace"])
def test_adopt_replaced_lets_an_application_restore_its_backup(
    deployment: Deployment, copy: str
) -> None:
    deployment.configure("--database", "data/", "--adopt-replaced")
    active = deployment.start_with([1, 2])
    write_plain(active.folder / "backup.db", [1])
    active.run(f"{copy}('backup.db', 'data/app.db')")
    deployment.check_usable([1])
    deployment.until_logged('the database "app.db" was replaced')
    eventually(deployment.standbys[0].undo_commands)[0].run()
    deployment.check_usable([1, 2])


@slow
@pytest.mark.parametrize("damage", ["index", "truncated", "no database"])
def test_adopt_replaced_adopts_no_damaged_file(deployment: Deployment, damage: str) -> None:
    deployment.configure("--database", "data/", "--adopt-replaced")
    active = deployment.start_with([1])
    backup = write_plain(active.folder / "backup.db", range(20), padding=1000)
    with contextlib.closing(sqlite3.connect(backup)) as db:
        db.executescript("CREATE TABLE u(v UNIQUE); INSERT INTO u VALUES ('needle')")
    sound = backup.read_bytes()
    damaged = {
        "index": sound.replace(b"needle", b"XXXXle", 1),
        "truncated": sound[:8192],
        "no database": b"text" * 2048,
    }
    backup.write_bytes(damaged[damage])
    backup.replace(active.data / "app.db")
    deployment.check_usable([1])
    assert len(active.kept()) == 1


@slow
def test_adopt_replaced_does_not_apply_to_a_standby(deployment: Deployment) -> None:
    deployment.configure("--database", "data/", "--adopt-replaced")
    deployment.start_with([1])
    standby = deployment.standbys[0]
    standby.replace_file([7])
    deployment.move_to(standby)
    deployment.check_usable([1])
    standby.until_kept([7])


@slow
def test_a_kept_file_is_reported_until_the_user_deletes_it(deployment: Deployment) -> None:
    deployment.start_with([1])
    standby = deployment.standbys[0]
    standby.stop()
    write_plain(standby.data / "app.db", [7])
    deployment.start()
    kept = standby.until_kept([1, 7])
    standby.stop()
    os.utime(kept, (0, 0))
    deployment.start()
    until_equal(lambda: standby.status()["kept_files"], [str(kept)])
    assert kept.name in problem(standby.status(), "DATABASE_ATTENTION")
    deployment.check_usable([1])
    assert rows_in(kept) == [1, 7]
    kept.unlink()
    eventually(lambda: not standby.status()["kept_files"])
    eventually(lambda: not problem(standby.status(), "DATABASE_ATTENTION"))


@slow
def test_a_job_without_run_is_locked_out_of_an_idle_site(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    # This member's `run` has then applied no commit to the file.
    deployment.standbys[0].stop()
    deployment.start()
    # Longer than a node keeps an unused database open.
    time.sleep(15)
    for _ in range(2):
        for member in deployment.members:
            with pytest.raises(sqlite3.OperationalError, match="locked"):
                write_plain(member.data / "app.db", [7])
            assert member.plain("SELECT v FROM t") == [[1]]
        assert active.read() == [1]
    deployment.check_usable([1])
    for member in deployment.members:
        assert not member.kept()
        member.stop()
        write_plain(member.data / "app.db", [7])


@slow
def test_a_writer_is_reported_if_the_descriptors_cannot_lock_it_out(deployment: Deployment) -> None:
    deployment.start_with([1])
    standby = deployment.standbys[0]
    names = [f"{number:03}.db" for number in range(300)]
    for name in names:
        deployment.active.write([1], name)
    standby.until_file([1], names[-1])
    standby.stop()
    standby.launcher = ["sh", "-c", 'ulimit -n 256 && exec "$@"', "sh"]
    deployment.start()
    # Longer than a node keeps an unused database open.
    time.sleep(15)

    def is_locked(name: str) -> bool:
        try:
            standby.plain("BEGIN IMMEDIATE", name)
        except sqlite3.OperationalError as error:
            return "locked" in str(error)
        return False

    unlocked = [name for name in names if not is_locked(name)]
    assert 0 < len(unlocked) < len(names)
    for name in (unlocked[0], unlocked[-1]):
        write_plain(standby.data / name, [7])
        standby.until_line(standby.until_kept([1, 7], name).name)
        deployment.until_files([1], name)
    deployment.check_usable([1])
