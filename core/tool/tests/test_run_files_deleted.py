"""Which deletions drop a database, and how a drop or a replacement is undone."""

import contextlib
import os
import shutil
from pathlib import Path

import pytest
from deployments import Deployment, LoadCommand, Member, rows_in, write_plain
from disks import small_disk
from machines import eventually
from problems import problem
from sites import RemoteError

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow

DROPPED = 'the database "app.db" was dropped'


def drop(deployment: Deployment) -> None:
    (deployment.active.data / "app.db").unlink()
    deployment.until_files("missing")
    deployment.until_logged(DROPPED)


@pytest.mark.parametrize("place", ["data/", pytest.param("data/*.db", marks=slow)])
def test_a_deletion_is_logged_everywhere_and_one_command_undoes_it(
    deployment: Deployment, place: str
) -> None:
    deployment.configure("--database", place)
    active = deployment.start_with([1])
    active.run("db = connect(); insert(db, [2])")
    drop(deployment)
    assert not active.databases()
    with pytest.raises(RemoteError, match="disk I/O error"):
        active.run("insert(db, [3])")
    for standby in deployment.standbys:
        (undo,) = standby.undo_commands()
        assert undo.file.parent.parent == standby.node / "databases/dropped"
        assert rows_in(undo.file) == [1, 2]
    undo.run()
    deployment.check_usable([1, 2])


@slow
def test_a_load_and_its_undoing_can_be_undone_after_a_restart(deployment: Deployment) -> None:
    name = "Ann's notes.db"
    active = deployment.start_with([1], name)
    active.load(write_plain(active.folder / "other.db", [7]), name)
    deployment.until_logged(f'the database "{name}" was replaced')
    deployment.stop()
    deployment.start()
    (undo,) = active.undo_commands()
    undo.run()
    assert deployment.active.read(name) == [1]
    (redo,) = eventually(lambda: active.undo_commands()[1:])
    redo.run()
    deployment.check_usable([7], name)


@slow
def test_a_command_that_runs_once_on_a_standby_can_drop(deployment: Deployment) -> None:
    deployment.start_with([1])
    done = deployment.standbys[0].call(
        "run", "--database", "data/", "--once", "--", "rm", "data/app.db"
    )
    assert done.returncode == 0, done.stderr
    deployment.until_files("missing")
    deployment.until_logged(DROPPED)


@slow
@pytest.mark.parametrize("role", ["standby", "successor", "stopped"])
def test_a_deletion_where_no_command_runs_drops_nothing(deployment: Deployment, role: str) -> None:
    active = deployment.start_with([1])
    member = active if role == "stopped" else deployment.standbys[0]
    if role == "stopped":
        deployment.stop()
    (member.data / "app.db").unlink()
    if role != "standby" and deployment.start() is not member:
        deployment.move_to(member)
    deployment.until_files([1])
    deployment.check_usable([1])
    assert not deployment.lines("was dropped")


@slow
@pytest.mark.parametrize("position", ["first", "second"])
def test_a_file_that_the_option_names_is_restored(deployment: Deployment, position: str) -> None:
    if position == "first":
        deployment.use_single_file()
    else:
        deployment.configure("--database", "data/first.db", "--database", "data/app.db")
    active = deployment.start_with([1])
    (active.data / "app.db").unlink()
    deployment.until_files([1])
    deployment.check_usable([1])
    assert not deployment.lines("was dropped")


@pytest.mark.parametrize("place", ["file", pytest.param("folder", marks=slow)])
def test_the_application_can_delete_a_file_and_create_it_again(
    deployment: Deployment, place: str
) -> None:
    if place == "file":
        deployment.use_single_file()
    active = deployment.start_with([1])
    active.run("os.remove('data/app.db'); write([2])")
    deployment.check_usable([2])
    (undo,) = eventually(deployment.standbys[0].undo_commands)
    undo.run()
    deployment.check_usable([1])


@slow
@pytest.mark.parametrize("choice", ["adopt", "undo", "remove"])
def test_a_foreign_file_on_a_dropped_name_is_refused_until_the_user_chooses(
    deployment: Deployment, choice: str
) -> None:
    active = deployment.start_with([1])
    drop(deployment)
    active.replace_file([7])
    with pytest.raises(RemoteError):
        active.write([8])
    assert "app.db" in eventually(lambda: problem(active.status(), "DATABASE_UNUSABLE"))
    assert not active.is_healthy()
    active.write([1], "other.db")
    assert active.databases() == {"other.db"}
    (undo,) = deployment.standbys[0].undo_commands()
    assert rows_in(undo.file) == [1]
    assert rows_in(active.data / "app.db") == [7]

    if choice == "adopt":
        active.tool("adopt", active.node)
        deployment.check_usable([7])
    elif choice == "undo":
        undo.run()
        deployment.check_usable([1])
        active.until_kept([7])
    else:
        (active.data / "app.db").unlink()
        active.write([2])
        deployment.check_usable([2])
    eventually(active.is_healthy)


@slow
def test_a_name_is_also_refused_after_a_restart(deployment: Deployment) -> None:
    deployment.start_with([1])
    drop(deployment)
    deployment.stop()
    active = deployment.start()
    active.replace_file([7])
    with pytest.raises(RemoteError):
        active.write([8])
    assert rows_in(active.data / "app.db") == [7]


@slow
def test_an_empty_file_may_take_a_dropped_name(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    drop(deployment)
    (active.data / "app.db").touch()
    active.write([2])
    deployment.check_usable([2])


@slow
def test_adopt_replaced_lets_a_foreign_file_take_a_dropped_name(deployment: Deployment) -> None:
    deployment.configure("--database", "data/", "--adopt-replaced")
    active = deployment.start_with([1])
    drop(deployment)
    active.replace_file([7])
    deployment.check_usable([7])


@slow
@pytest.mark.parametrize("missing", ["volume", "data"])
def test_a_missing_volume_or_data_directory_drops_nothing(
    deployment: Deployment, missing: str
) -> None:
    name = "../volume/app.db"
    deployment.configure("--database", "data/", "--database", "volume/")
    for member in deployment.members:
        (member.folder / "volume").mkdir()
    active = deployment.start_with([1])
    deployment.start_with([2], name)
    (active.folder / missing).rename(active.folder / "unmounted")
    (active.folder / missing).mkdir()
    # The end of the command makes the node judge its files.
    active.stop()
    deployment.find_active()
    deployment.check_usable([1])
    deployment.check_usable([2], name)
    assert not deployment.lines("was dropped")


@slow
def test_deleted_exports_do_not_fill_the_disks(deployment: Deployment) -> None:
    with contextlib.ExitStack() as disks:
        for member in deployment.members:
            disks.enter_context(small_disk(member.data, megabytes=200))
        active = deployment.start()
        active.write([1], padding=10 << 20)
        standby = deployment.standbys[0]
        write_plain(standby.data / "kept.db", [7])
        active.write([1], "kept.db")
        # Together, the exports are larger than a disk.
        for number in range(21):
            name = f"export-{number}.db"
            active.sql(f"VACUUM INTO 'data/{name}'")
            deployment.until_files([1], name)
            (active.data / name).unlink()
            with pytest.raises(RemoteError):
                active.read(name)
            deployment.until_files("missing", name)
            for member in deployment.members:
                assert shutil.disk_usage(member.data).free > 20 << 20, f"after {name}"
        deployment.check_usable([1])
        assert all(member.is_healthy() for member in deployment.members)
        assert not deployment.lines("is full")

        standby.until_line(f'"{name}" was dropped')
        commands = standby.undo_commands()
        assert not commands[0].file.exists()
        eventually(
            lambda: (
                len(standby.lines("has expired"))
                == sum(not undo.file.exists() for undo in commands)
            )
        )
        standby.until_kept([7], "kept.db")
        commands[-1].run()
        deployment.check_usable([1], name)


@slow
def test_a_copy_expires_after_an_hour(single: Member) -> None:
    single.start()
    single.write([1])
    for value in (2, 3):
        single.load(write_plain(single.folder / f"{value}.db", [value]))
    single.stop()

    def make_older(undo: LoadCommand, minutes: int) -> Path:
        folder = undo.file.parent
        microseconds, version = folder.name.split("-")
        earlier = int(microseconds) - minutes * 60_000_000
        return folder.rename(folder.with_name(f"{earlier}-{version}"))

    first, second = single.undo_commands()
    expired = make_older(first, minutes=61)
    recent = make_older(second, minutes=55)
    single.start()
    assert expired.name in single.until_line("has expired")
    eventually(lambda: not expired.exists())
    single.stop()
    assert rows_in(recent / "app.db") == [2]
