"""When a file that the cluster does not know becomes one of its databases."""

import os
import shlex
import shutil
import time
from pathlib import Path

import pytest
from deployments import Deployment, Member, rows_in, until_equal, write_plain, writing_command
from harness import find_free_port
from machines import eventually
from problems import problem

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow


def until_unreplicated(member: Member, names: list[str]) -> None:
    until_equal(lambda: member.status()["unreplicated_files"], names)


@slow
def test_an_upload_with_a_pause_is_not_touched(deployment: Deployment, tmp_path: Path) -> None:
    rows = list(range(100))
    content = write_plain(tmp_path / "source.db", rows, padding=4000).read_bytes()
    active = deployment.start()
    upload = active.data / "upload.db"
    # The pause is in the last page, where a check of the file's length would not notice it.
    with open(upload, "wb", buffering=0) as file:
        file.write(content[:-2000])
        time.sleep(4)
        file.write(content[-2000:])
    assert upload.read_bytes() == content
    until_unreplicated(active, ["upload.db"])
    assert upload.read_bytes() == content
    assert list(active.data.glob("upload.db*")) == [upload]
    deployment.check_usable(rows, "upload.db")


def test_a_new_file_is_adopted_only_when_it_is_opened_for_writing(deployment: Deployment) -> None:
    active = deployment.start()
    active.replace_file([1])
    content = (active.data / "app.db").read_bytes()
    assert active.read(access="ro") == [1]
    until_unreplicated(active, ["app.db"])
    assert not active.databases()
    assert (active.data / "app.db").read_bytes() == content

    assert active.read(access="rw") == [1]
    deployment.until_files([1])
    until_unreplicated(active, [])


@slow
def test_a_command_that_runs_once_on_a_standby_adopts_a_file(deployment: Deployment) -> None:
    deployment.start()
    standby = deployment.standbys[0]
    standby.replace_file([1])
    done = standby.call("run", "--database", "data/", "--once", "--", *writing_command([2]))
    assert done.returncode == 0, done.stderr
    deployment.check_usable([1, 2])


@slow
def test_each_of_all_instances_adopts_files(deployment: Deployment) -> None:
    deployment.configure("--database", "data/", instances="all")
    deployment.spawn()
    for member in deployment.members:
        name = f"{member}.db"
        member.wait().replace_file([1], name)
        member.write([2], name)
        deployment.until_files([1, 2], name)


@slow
def test_a_before_command_adopts_a_file(deployment: Deployment, tmp_path: Path) -> None:
    write_plain(tmp_path / "seed.db", [1])
    before = "cp ../seed.db data/app.db && " + shlex.join(writing_command([2]))
    deployment.configure("--database", "data/", "--before", before)
    deployment.start()
    deployment.until_files([1, 2])


@slow
@pytest.mark.parametrize("place", ["folder", "file"])
def test_a_before_command_without_the_vfs_builds_a_new_database(
    deployment: Deployment, place: str
) -> None:
    steps = [
        shlex.join(["env", "-u", "LD_PRELOAD", *writing_command([value], "app.db", "-I")])
        for value in (1, 2)
    ]
    # The node looks at the file during the pause.
    before = " && sleep 4 && ".join(steps)
    if place == "file":
        deployment.use_single_file("--before", before)
    else:
        deployment.configure("--database", "data/", "--before", before)
    deployment.start()
    deployment.check_usable([1, 2])


def test_leftovers_of_a_standby_are_set_aside_before_it_takes_over(deployment: Deployment) -> None:
    deployment.start_with([1])
    standby = deployment.standbys[0]
    standby.replace_file([7], "leftover.db")
    deployment.move_to(standby)
    assert [rows_in(path) for path in standby.kept("leftover.db")] == [[7]]
    standby.write([2], "leftover.db")
    deployment.until_files([2], "leftover.db")


@slow
def test_a_leftover_gives_way_to_a_database_of_its_name(deployment: Deployment) -> None:
    active = deployment.start()
    standby = deployment.standbys[0]
    standby.replace_file([7])
    active.write([1])
    deployment.check_usable([1])
    standby.until_kept([7])


@slow
def test_leftovers_of_a_joiner_are_set_aside(deployment: Deployment, single: Member) -> None:
    active = deployment.start_with([1])
    single.flags = active.flags
    single.variables |= {
        "QUORUMLITE_NODE_ID": single.name,
        "QUORUMLITE_LISTEN": f"127.0.0.1:{find_free_port()}",
        "QUORUMLITE_JOIN": active.variables["QUORUMLITE_LISTEN"],
    }
    single.replace_file([7])
    single.replace_file([8], "leftover.db")
    deployment.members.append(single)
    deployment.rejects_files = True
    deployment.start()
    deployment.move_to(single)
    assert [rows_in(path) for path in single.kept("leftover.db")] == [[8]]
    deployment.check_usable([1])
    single.until_kept([7])
    assert single.databases() == {"app.db"}


@slow
def test_an_upload_stays_when_the_application_restarts_on_its_machine(single: Member) -> None:
    single.variables["QUORUMLITE_LISTEN"] = f"127.0.0.1:{find_free_port()}"
    single.flags += ["--instances", "one"]
    single.start()
    single.write([1])
    single.replace_file([7], "upload.db")
    single.stop()
    single.start()
    assert single.read("upload.db") == [7]


def test_the_first_start_adopts_files_that_do_not_differ(
    deployment: Deployment, tmp_path: Path
) -> None:
    shared = write_plain(tmp_path / "shared.db", [9])
    for value, member in enumerate(deployment.members):
        member.replace_file([value], f"{member}.db")
        shutil.copy(shared, member.data)
    active = deployment.start()
    assert active.databases() == {"n1.db", "n2.db", "n3.db", "shared.db"}
    for value, member in enumerate(deployment.members):
        deployment.check_usable([value], f"{member}.db")
    deployment.check_usable([9], "shared.db")


@pytest.mark.parametrize(
    ("position", "place", "choice"),
    [
        (2, "folder", "adopt"),
        pytest.param(0, "file", "adopt", marks=slow),
        pytest.param(1, "folder", "load", marks=slow),
        pytest.param(2, "file", "load", marks=slow),
        pytest.param(1, "folder", "remove", marks=slow),
    ],
)
def test_files_that_differ_at_the_first_start_wait_for_the_user(
    deployment: Deployment, position: int, place: str, choice: str
) -> None:
    """Debian's Roundcube creates a database without rows on each machine."""
    if place == "file":
        deployment.use_single_file()
    source = deployment.members[position]
    others = [member for member in deployment.members if member is not source]
    source.replace_file([1, 2])
    for member in others:
        member.replace_file([])
    deployment.spawn()

    eventually(lambda: deployment.lines("quorumlite adopt") or deployment.lines("active: "))
    assert not deployment.lines("active: ")
    for member in deployment.members:
        assert "differ" in member.until_line("quorumlite adopt")
        error = eventually(lambda member=member: problem(member.status(), "DATABASE_UNUSABLE"))
        assert "differ" in error
        assert "quorumlite adopt" in error
        assert not member.is_healthy()
    assert all(member.poll_line(0) is None for member in deployment.members)

    if choice == "adopt":
        source.tool("adopt", source.node)
    elif choice == "load":
        copy = shutil.copy(source.data / "app.db", others[0].folder / "real.db")
        others[0].load(copy, "main" if place == "file" else "app.db")
    else:
        for member in others:
            (member.data / "app.db").unlink()
    deployment.find_active()
    deployment.check_usable([1, 2])
    for member in deployment.members:
        eventually(member.is_healthy)
    if choice != "remove":
        for member in others:
            member.until_kept([])


@slow
def test_the_running_instance_is_the_source_for_an_added_database(deployment: Deployment) -> None:
    name = "../more/extra.db"
    for member in deployment.members:
        (member.folder / "more").mkdir()
    active = deployment.start_with([1])
    active.write([1], name)
    standbys = deployment.standbys
    deployment.configure("--database", "data/", "--database", "more/")
    for value, standby in enumerate(standbys, 2):
        standby.stop()
        standby.replace_file([7], name)
        standby.spawn()
        active.write([value])
        active.write([value], name)
        standby.until_file(list(range(1, value + 1)))
    active.stop()
    deployment.start()
    deployment.check_usable([1, 2, 3], name)
    for standby in standbys:
        standby.until_kept([7], name)


@slow
def test_a_write_outside_the_replicated_places_is_reported_once(single: Member) -> None:
    write_plain(single.folder / "only-read.db", [1])
    single.start()
    single.run("""
        write([1])
        read("../only-read.db")
        insert(sqlite3.connect(":memory:"), [1])
        insert(sqlite3.connect(""), [1], 5 << 20)
        write([1], "../scratch.db")
        os.remove("scratch.db")
        write([1], "../outside.db")
        write([2], "../outside.db")
    """)
    single.until_line("outside.db")
    single.run(f"import subprocess; subprocess.check_call({writing_command([3], '../outside.db')})")
    # Any further line about the files above would come before this one's.
    single.write([1], "../last.db")
    single.until_line("last.db")
    single.stop()
    first, second = single.lines("is not replicated")
    assert "outside.db" in first
    assert "last.db" in second
    assert rows_in(single.folder / "outside.db") == [1, 2, 3]


@slow
def test_an_added_database_waits_for_the_latest_instance(
    deployment: Deployment, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another machine ran the application before, and the file appears during the rollout."""
    name = "../more/extra.db"
    for member in deployment.members:
        (member.folder / "more").mkdir()
    deployment.start_with([1]).stop()
    active = deployment.find_active()
    deployment.configure("--database", "data/", "--database", "more/")
    deployment.spawn()
    standbys = deployment.standbys
    for standby in standbys:
        eventually(lambda: all(member.is_healthy() for member in standbys))
        standby.stop()
        standby.spawn()
        standby.until_line(f"waiting for {active} to restart")
    job = writing_command([7], name)
    with monkeypatch.context() as patch:
        patch.setenv("QUORUMLITE_TIMEOUT", "3")
        refused = standbys[0].call("run", "--database", "data/", "--once", "--", *job)
    assert refused.returncode != 0
    assert f"waiting for {active} to restart" in refused.stderr
    active.write([1], name)
    active.stop()
    for standby in standbys:
        standby.until_line(f"waiting for {active} to compare")
    deployment.start()
    deployment.check_usable([1], name)


@slow
def test_the_user_chooses_if_two_instances_wrote_an_added_database(deployment: Deployment) -> None:
    """The rolling restart begins with the active machine."""
    name = "../more/extra.db"
    for member in deployment.members:
        (member.folder / "more").mkdir()
    first = deployment.start_with([1])
    first.write([1], name)
    deployment.configure("--database", "data/", "--database", "more/")
    first.stop()
    second = deployment.find_active()
    second.write([7], name)
    (third,) = deployment.standbys
    first.spawn()
    first.until_line(f"waiting for {second} to restart")
    third.stop()
    third.spawn()
    third.until_line(f"waiting for {second} to restart")
    second.stop()
    second.spawn()
    first.until_line("until you choose one")
    first.tool("adopt", first.node)
    deployment.find_active()
    deployment.check_usable([1], name)
    second.until_kept([7], name)


@slow
def test_a_standby_takes_over_after_an_added_database_is_removed(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    standby = deployment.standbys[0]
    (standby.folder / "more").mkdir()
    unrelated = write_plain(standby.folder / "more/extra.db", [7])
    deployment.configure("--database", "data/", "--database", "more/")
    standby.stop()
    standby.spawn()
    standby.until_line(f"waiting for {active} to restart")
    deployment.configure("--database", "data/")
    standby.stop()
    deployment.start()
    deployment.move_to(standby)
    deployment.check_usable([1])
    assert rows_in(unrelated) == [7]
