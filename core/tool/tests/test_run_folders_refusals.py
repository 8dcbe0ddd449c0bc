"""`run --files`: nothing is acknowledged while a file cannot be replicated."""

import os
import sys

import pytest
from deployments import Deployment, Member
from folders import OPTIONS, fail_over, kept, until_mirrored
from problems import problem
from sites import RemoteError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

LIMIT = "--max-file-bytes=1000"
UPLOADS = ("--database", "data/", "--files", "uploads")


def assert_refuses_commits(member: Member, reason: str) -> None:
    before = member.read()
    with pytest.raises(RemoteError, match="disk I/O error"):
        member.write([99])
    assert member.read() == before
    assert reason in problem(member.status(), "FILES_ATTENTION")
    assert reason in member.until_line("(CONFIG_FILES)")
    assert not member.is_healthy()


def heed_permissions(member: Member) -> None:
    if os.geteuid() == 0:
        member.launcher = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]


def test_a_file_beyond_the_limit_stops_commits_and_stays_elsewhere(deployment: Deployment) -> None:
    deployment.configure(*OPTIONS, LIMIT)
    active = deployment.start_with([0])
    active.run("file = open('data/grows', 'wb', buffering=0); file.write(b'last'); write([1])")
    active.run("file.write(bytes(1000))")
    assert_refuses_commits(active, "grows is not replicated, because it has more than 1000")
    active.run("file.truncate(4); write([2])")
    assert problem(active.status(), "FILES_ATTENTION") is None

    active.run("file.write(b'again'); os.rename('data/grows', 'data/rotated')")
    with pytest.raises(RemoteError):
        active.write([3])
    successor = fail_over(deployment)
    assert successor.read() == [0, 1, 2]
    assert (successor.data / "rotated").read_text() == "last"

    deployment.start()
    deployment.move_to(active).write([4])
    assert len(kept(active)["rotated"]) > 1000


def test_commits_resume_when_the_folder_of_such_a_file_leaves(single: Member) -> None:
    single.flags = [*OPTIONS, LIMIT]
    single.start().run("write([1]); os.mkdir('data/a'); open('data/a/b', 'w').truncate(1001)")
    assert_refuses_commits(single, "Raise --max-file-bytes, or --exclude it")
    single.run("os.rename('data/a', 'outside'); write([2])")


@pytest.mark.parametrize("create", ["print(1, file=open(path, 'w'))", "os.mkdir(path)"])
def test_what_cannot_be_read_stops_commits(single: Member, create: str) -> None:
    single.flags = list(OPTIONS)
    heed_permissions(single)
    (single.data / "lost+found").mkdir(0)
    single.start().run("os.close(os.open('data/empty lock', os.O_CREAT, 0)); write([1])")
    assert problem(single.status(), "FILES_ATTENTION") is None
    single.run(f"path = 'hidden'; {create}; os.chmod(path, 0o300); os.rename(path, 'data/locked')")
    assert_refuses_commits(single, "locked is not replicated, because it cannot be read")
    single.run("os.chmod('data/locked', 0o700); write([2])")
    assert problem(single.status(), "FILES_ATTENTION") is None


def test_a_new_link_out_of_the_folders_stops_commits(single: Member) -> None:
    single.flags = list(OPTIONS)
    single.start().run("""
        os.symlink("/dev/null", "data/null"); os.symlink("/dev/stderr", "data/errors")
        os.symlink("missing", "data/inward"); write([1])
        os.symlink("../storage", "data/uploads")
    """)
    assert_refuses_commits(single, f"Add --files {single.folder / 'storage'}")
    single.run("os.unlink('data/uploads'); write([2])")


@pytest.mark.parametrize("option", ["--files", "--exclude"])
def test_the_application_waits_for_a_decision_on_a_link(
    deployment: Deployment, option: str
) -> None:
    deployment.configure(*UPLOADS)
    source = deployment.members[1]
    for name in ("uploads", "storage"):
        (source.folder / name).mkdir()
    (source.folder / "uploads/photos").symlink_to("../storage")
    (source.folder / "storage/photo").write_text("text")
    deployment.spawn()
    source.until_line("the command keeps ending or failing to start")
    assert "photos is not replicated, because it is a link" in problem(
        source.status(), "FILES_ATTENTION"
    )
    assert [bool(member.lines("active: ")) for member in deployment.members] == [False, True, False]

    for member in deployment.members:
        member.stop()
    deployment.configure(*UPLOADS, option, "./storage")
    deployment.start().write([1])
    successor = fail_over(deployment)
    assert (successor.folder / "uploads/photos").is_symlink()
    assert (successor.folder / "uploads/photos/photo").exists() == (option == "--files")


def test_no_machine_starts_without_the_large_file_of_another(deployment: Deployment) -> None:
    deployment.configure(*OPTIONS, LIMIT)
    source = deployment.members[2]
    (source.data / "film").write_bytes(bytes(1001))
    deployment.spawn()
    source.until_line("the command keeps ending or failing to start")
    assert deployment.lines("active: ") == source.lines("active: ")
    assert (source.data / "film").exists()


def test_a_command_fails_if_it_leaves_such_a_file(single: Member) -> None:
    for command in ("head -c 1001 /dev/zero > data/film", "touch started"):
        done = single.call("run", *OPTIONS, LIMIT, "--", "sh", "-c", command)
        assert done.returncode == 1
        assert "film is not replicated" in done.stderr
    assert not (single.folder / "started").exists()
    single.tool("run", *OPTIONS, LIMIT, "--exclude=film", "--", "true")


def test_the_strays_of_a_standby_stop_nothing(deployment: Deployment) -> None:
    deployment.configure(*UPLOADS, LIMIT)
    for member in deployment.members:
        heed_permissions(member)
    active = deployment.start_with([0])
    (active.folder / "uploads/real").touch()
    until_mirrored(deployment, "uploads")
    standby = deployment.standbys[0]
    uploads = standby.folder / "uploads"
    (uploads / "large").write_bytes(bytes(1001))
    (uploads / "link").symlink_to("../storage")
    (standby.folder / "private/inner").mkdir(parents=True)
    (standby.folder / "private").chmod(0o300)
    (standby.folder / "private").rename(uploads / "private")
    with open(os.open(uploads / "unreadable", os.O_CREAT | os.O_WRONLY, 0o200), "w") as file:
        file.write("text")
    active.write([1])
    deployment.move_to(standby).write([2])
    assert {path.name for path in uploads.glob("[!.]*")} == {"real", "private"}
