"""`run --files`: one machine's mistake does not destroy the other copies."""

import json
import os
import shutil
import subprocess
import sys
import urllib.error
from pathlib import Path

import pytest
import quorumlite
from deployments import Deployment, Member, until_equal
from disks import small_disk
from folders import describe, fail_over, kept, until_mirrored
from harness import HANG, find_free_port
from machines import HTTP, TOOL, eventually
from problems import problem

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

OPTIONS = ("--database", "data/", "--files", "uploads")


def put(member: Member, **files: str) -> Path:
    folder = member.folder / "uploads"
    folder.mkdir(exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    return folder


def make_old(folder: Path) -> None:
    """Only the deletion of files that are not new causes a warning."""
    for path in folder.iterdir():
        os.utime(path, (0, 0))


def texts(member: Member) -> dict[str, str]:
    files = (member.folder / "uploads").glob("[!.]*")
    return {path.name: path.read_text() for path in files if "quorumlite" not in path.name}


def start(deployment: Deployment, **files: str) -> Member:
    deployment.configure(*OPTIONS)
    put(deployment.start_with([0]), **files)
    until_mirrored(deployment, "uploads")
    return deployment.active


def test_the_only_machine_that_has_files_is_the_source(deployment: Deployment) -> None:
    deployment.configure(*OPTIONS)
    source = deployment.members[1]
    put(source, key="secret")
    put(deployment.members[2])
    assert deployment.start() is source
    until_mirrored(deployment, "uploads")
    assert texts(deployment.members[0]) == {"key": "secret"}


def test_differing_folders_need_a_named_source(deployment: Deployment) -> None:
    deployment.configure(*OPTIONS)
    first, second, _ = deployment.members
    put(first, key="generated", same="same", extra="extra")
    put(second, key="real", same="same")
    deployment.spawn()
    deployment.until_logged("the folders of --files on n1 and n2 differ")
    assert "quorumlite adopt" in problem(first.status(), "FILES_ATTENTION")
    assert not deployment.lines("active: ")

    second.tool("adopt", second.node)
    assert deployment.find_active() is second
    until_mirrored(deployment, "uploads")
    assert texts(first) == {"key": "real", "same": "same"}
    assert kept(first, "uploads") == {"key": b"generated", "extra": b"extra"}


def test_a_folder_is_added_to_a_running_cluster_and_removed(deployment: Deployment) -> None:
    active = deployment.start_with([0])
    put(active, key="current")
    put(deployment.standbys[0], key="left by an earlier failover")
    deployment.configure(*OPTIONS)
    for member in [*deployment.standbys, active]:
        member.stop()
        member.spawn()
        if member is not active:
            member.until_line("to start with the same --files")
            active.write([1])
    assert deployment.find_active() is active
    until_mirrored(deployment, "uploads")

    standby = deployment.standbys[0]
    standby.stop()
    standby.flags = ["--database", "data/", "--instances", "one"]
    standby.spawn()
    standby.until_line("the application would lack its files here")
    standby.tool("files", standby.node, "forget", "uploads")
    eventually(lambda: standby.call("move", standby.node, standby.name).returncode == 0)
    assert [texts(member) for member in deployment.members] == [{"key": "current"}] * 3


def test_the_changes_of_a_standby_are_set_aside(deployment: Deployment, tmp_path: Path) -> None:
    active = start(deployment, edited="real", deleted="real", outdated="old")
    (active.folder / "uploads/folder").mkdir()
    until_mirrored(deployment, "uploads")
    standby = deployment.standbys[0]
    standby.stop()
    put(active, outdated="new", **{"folder/file": "real"})
    folder = put(standby, edited="mistake", added="mistake")
    (folder / "deleted").unlink()
    (folder / "folder").rmdir()
    (tmp_path / "outside").mkdir()
    (folder / "folder").symlink_to(tmp_path / "outside")
    expected = describe(active.folder / "uploads")

    deployment.start()
    deployment.move_to(standby)
    assert describe(folder) == expected
    assert kept(standby, "uploads") == {"edited": b"mistake", "added": b"mistake"}
    assert ".kept.quorumlite has files" in problem(standby.status(), "FILES_ATTENTION")
    assert not list((tmp_path / "outside").iterdir())
    until_mirrored(deployment, "uploads")
    assert kept(active, "uploads") == {}


@pytest.mark.parametrize(
    ("removal", "count"),
    [
        ("os.rename('uploads', 'away')", 300),
        ("shutil.rmtree('uploads')", 300),
        # On ext4, the new folder then gets the inode of the old one.
        ("shutil.rmtree('uploads')", 1),
    ],
)
def test_a_missing_folder_deletes_nothing(deployment: Deployment, removal: str, count: int) -> None:
    files = {f"file{number}": str(number) for number in range(count)}
    active = start(deployment, **files)
    active.send(f"{removal}; os.mkdir('uploads'); write([1])")
    active.until_line("uploads was removed or replaced")
    assert deployment.find_active().read() == [0]
    assert texts(deployment.active) == files
    until_mirrored(deployment, "uploads")


def test_a_link_that_changes_ends_the_application(deployment: Deployment) -> None:
    for member in deployment.members:
        (member.folder / "release").mkdir()
        (member.folder / "uploads").symlink_to("release")
    active = start(deployment, key="secret")
    active.send("os.unlink('uploads'); os.mkdir('uploads'); write([1])")
    active.until_line("uploads was removed or replaced")
    active.until_line("because a link has changed")
    assert deployment.find_active().read() == [0]
    assert texts(deployment.active) == {"key": "secret"}


def test_a_successor_tells_of_a_removal_that_could_not_be_undone(deployment: Deployment) -> None:
    active = start(deployment, **{f"file{number}": "text" for number in range(100)})
    make_old(active.folder / "uploads")
    active.write([1])
    active.run("[os.unlink(f'uploads/file{number}') for number in range(100)]; write([2])")
    fail_over(deployment).until_line("many files were deleted")


def test_two_nodes_cannot_share_a_folder(single: Member) -> None:
    single.flags = list(OPTIONS)
    put(single, key="secret")
    single.start()
    other = single.call("run", "--database", "other.db", "--files", "uploads", "--", "true")
    assert "another `run` replicates that folder" in other.stderr
    # An application may lock its own folder.
    single.run("import fcntl; fcntl.flock(os.open('uploads', 0), fcntl.LOCK_EX | fcntl.LOCK_NB)")


def test_a_volume_that_comes_or_goes_deletes_nothing(deployment: Deployment) -> None:
    active = start(deployment)
    volume = active.folder / "uploads/volume"
    volume.mkdir()
    put(active, **{"volume/first": "1"})
    active.write([1])
    with small_disk(volume, 10):
        active.until_line("a volume was mounted or unmounted")
        deployment.find_active()
        deployment.move_to(active)
        put(active, **{"volume/second": "2"})
        active.write([2])
    eventually(lambda: len(active.lines("a volume was mounted or unmounted")) == 2)
    successor = deployment.find_active()
    assert describe(successor.folder / "uploads/volume").keys() == {"first", "second"}


def test_other_options_on_one_machine_delete_nothing(deployment: Deployment) -> None:
    active = start(deployment, **{"photo.jpg": "photo", "video": "longer than the limit"})
    other = deployment.standbys[0]
    other.stop()
    (other.folder / "uploads/photo.jpg").unlink()
    other.flags += ["--exclude=*.jpg", "--max-file-bytes=5"]
    deployment.start()
    deployment.move_to(other).run("os.chmod('uploads/video', 0o600); write([1])")
    assert "lacks it because of --exclude" in problem(other.status(), "FILES_ATTENTION")
    assert texts(deployment.move_to(active)).keys() == {"photo.jpg", "video"}


def test_an_earlier_adopt_does_not_choose_the_source_of_a_later_folder(
    deployment: Deployment,
) -> None:
    active = start(deployment)
    standby = deployment.standbys[0]
    standby.tool("adopt", standby.node)
    deployment.stop()
    (active.folder / "photos").mkdir()
    (active.folder / "photos/first").touch()
    deployment.configure(*OPTIONS, "--files", "photos")
    assert (deployment.start().folder / "photos/first").exists()


def test_a_link_does_not_lead_the_databases_of_a_standby_elsewhere(deployment: Deployment) -> None:
    deployment.configure("--database", "data/", "--files", "data", "--exclude", "./outside")
    active = deployment.start_with([0])
    for member in deployment.members:
        (member.folder / "outside").mkdir()
    active.run("os.symlink('../outside', 'data/users'); write([1]); import time; time.sleep(0.5)")
    active.write([2], "users/ann.db")
    deployment.until_files([2], "users/ann.db")
    assert fail_over(deployment).read("users/ann.db") == [2]
    for member in deployment.running:
        assert not list((member.folder / "outside").iterdir())
        assert kept(member) == {}


def test_a_standby_that_cannot_write_the_files_does_not_take_over(deployment: Deployment) -> None:
    deployment.configure(*OPTIONS)
    full = deployment.members[2]
    put(deployment.members[0], video="x" * 2_000_000)
    with small_disk(put(full), 1):
        deployment.start()
        full.until_line("this machine cannot take over")
        assert "free some space" in problem(full.status(), "FILES_ATTENTION")
        assert fail_over(deployment) is deployment.members[1]


def test_deletions_can_be_undone(deployment: Deployment) -> None:
    active = start(deployment, replaced="old")
    uploads = active.folder / "uploads"
    (uploads / "album").mkdir(mode=0o750)
    put(active, **{f"album/{number}": str(number) for number in range(120)})
    make_old(uploads / "album")
    active.write([1])
    expected = describe(uploads / "album")
    shutil.rmtree(uploads / "album")
    (uploads / "replaced").unlink()
    active.write([2])
    assert f"such as {uploads}/album/" in active.until_line("many files were deleted")
    put(active, replaced="new")

    standby = deployment.standbys[0]
    assert "album/119" in standby.tool("files", standby.node, "deleted")
    assert "--to" in standby.call("files", standby.node, "undelete", "uploads").stderr
    standby.tool("files", standby.node, "undelete", "uploads/replaced", "--to", "copy")
    assert (standby.folder / "copy").read_text() == "old"
    assert "restored 120 files" in active.tool("files", active.node, "undelete", "uploads")
    until_mirrored(deployment, "uploads")
    assert describe(standby.folder / "uploads/album") == expected
    assert (uploads / "replaced").read_text() == "new"


def test_a_command_that_runs_once_needs_the_active_machine(deployment: Deployment) -> None:
    active = start(deployment)
    command = ["run", *OPTIONS, "--once", "--", "touch", "uploads/new"]
    assert "run it on the active machine" in deployment.standbys[0].call(*command).stderr
    active.tool(*command)
    until_mirrored(deployment, "uploads")
    assert texts(deployment.standbys[0]) == {"new": ""}


def test_a_command_that_runs_once_ends_with_the_instance(deployment: Deployment) -> None:
    active = start(deployment)
    command = [*TOOL, "run", *OPTIONS, "--once", "--", "sh", "-c", "echo; exec sleep 600"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=active.folder, text=True, **pipes) as job:
        try:
            assert job.stdout.readline() == "\n"
            deployment.move_to(deployment.standbys[0])
            # The reason depends on whether it first sees the request to move, or its result.
            assert "(INSTANCE_REPLACED)" in job.communicate(timeout=HANG)[1]
        finally:
            job.kill()


def test_each_deleted_version_can_be_restored(single: Member) -> None:
    single.flags = list(OPTIONS)
    single.start()
    for text in ("real", "generated again"):
        put(single, key=text)
        single.write([1])
        (single.folder / "uploads/key").unlink()
        single.write([2])
    first, _ = json.loads(single.tool("files", "--json", single.node, "deleted"))
    single.tool("files", single.node, "undelete", "uploads/key", "--to", "last")
    single.tool("files", single.node, "undelete", "uploads/key", "--since", first["time"])
    assert (single.folder / "last").read_text() == "generated again"
    assert texts(single) == {"key": "real"}


def test_a_standalone_node_does_not_take_a_volume_that_returns_for_its_own(single: Member) -> None:
    single.flags = list(OPTIONS)
    folder = put(single, settings="first")
    single.start().stop()
    volume = folder.rename(single.folder / "unmounted")
    single.start()
    put(single, settings="second")
    single.stop()
    shutil.rmtree(folder)
    volume.rename(folder)
    single.start()
    assert texts(single) == {"settings": "second"}


def test_a_standalone_node_accepts_changes_but_no_deletions(single: Member) -> None:
    single.flags = list(OPTIONS)
    put(single, edited="old", deleted="old")
    single.start().stop()
    (put(single, edited="new", added="new") / "deleted").unlink()
    single.start().stop()
    expected = {"edited": "new", "added": "new", "deleted": "old"}
    assert texts(single) == expected

    shutil.rmtree(single.folder / "uploads")
    single.start()
    assert texts(single) == expected
    assert kept(single, "uploads") == {}


def test_nothing_else_reaches_the_database_of_the_files(single: Member, tmp_path: Path) -> None:
    single.flags = list(OPTIONS)
    http, listen = (f"127.0.0.1:{find_free_port()}" for _ in range(2))
    secret = "a secret of this test only"
    single.variables |= {"QUORUMLITE_HTTP": http, "QUORUMLITE_LISTEN": listen}
    single.variables["QUORUMLITE_SECRET"] = secret
    put(single, key="the private key")
    single.start().write([1])
    name = "<files>"

    with quorumlite.open(single.node) as node:
        assert node.databases() == ["main", "app.db"]
        assert node.has_database("app.db")
        assert not node.has_database(name)
        for call in (node.database, node.drop_database, node.create_database):
            with pytest.raises(quorumlite.ConfigError):
                call(name)
        token = node.issue_token("device", "write", databases=["*", name])
    with quorumlite.open(tmp_path / "device", role="learner", join=[listen], token=token) as device:
        until_equal(device.databases, ["app.db"])
    stored = [path.read_bytes() for path in (tmp_path / "device").rglob("*") if path.is_file()]
    assert not any(b"the private key" in content for content in stored)

    for route in ("query", "execute", "backup", "load"):
        body = None if route == "backup" else json.dumps(["SELECT * FROM chunk"]).encode()
        request = urllib.request.Request(f"http://{http}/db/{route}?db=%3Cfiles%3E", body)
        request.add_header("Content-Type", "application/json")
        with pytest.raises(urllib.error.HTTPError) as refusal:
            HTTP.open(request)
        with refusal.value as response:
            assert (response.code, b"<files>" in response.read()) == (400, True), route
    load = ["load", "--replace", single.node, single.data / "app.db", "--database", name]
    assert single.call(*load).returncode != 0


def test_without_the_option_run_says_once_that_files_are_changing(single: Member) -> None:
    notice = "files other than databases are changing"
    (single.data / "uploads").mkdir()
    single.start().write([1], "other.db")
    single.run("os.mkdir('data/uploads/new'); print(1, file=open('data/uploads/new/photo', 'w'))")
    assert "uploads/new/photo, and are not replicated" in single.until_line(notice)
    single.run("print(2, file=open('data/second', 'w')); import time; time.sleep(1.2)")
    assert len(single.lines(notice)) == 1


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--files", "uploads", "--instances", "all"], "needs one active instance"),
        (["--files", "uploads", "--files", "uploads/inner"], "Name only the outer folder"),
        (["--files", "errors"], "that is a file"),
    ],
)
def test_unusable_options_are_refused(single: Member, flags: list[str], message: str) -> None:
    done: subprocess.CompletedProcess[str] = single.call(
        "run", "--database", "data/", *flags, "--", "true"
    )
    assert message in done.stderr
    assert not single.node.exists()
