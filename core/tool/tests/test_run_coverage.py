"""The application never commits to a file that is meant to be replicated, but is not."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from deployments import Deployment, Member, rows_in, write_plain
from machines import eventually
from sites import RemoteError

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and symbolic links")
slow = pytest.mark.slow

LACKING = "no --database of this machine covers"
EXTRA = "../more/extra.db"


def replace_machine(deployment: Deployment, *flags: str) -> Member:
    """Start a standby again with an empty disk, and with these options."""
    member = deployment.standbys[0]
    member.stop()
    for folder in (member.data, member.folder / "more"):
        shutil.rmtree(folder)
        folder.mkdir()
    (member.folder / "errors").write_text("")
    member.flags = [*flags, "--instances", "one"]
    member.spawn()
    return member


def start_with_more(deployment: Deployment, option: str) -> Member:
    for member in deployment.members:
        (member.folder / "more").mkdir()
    deployment.configure("--database", "data/", option, "more/")
    return deployment.start_with([1])


def check_never_takes_over(deployment: Deployment, member: Member, reason: str) -> None:
    eventually(lambda: member.lines(reason) or member.lines("standby: "))
    assert not member.lines("standby: ")
    active = deployment.active
    assert active.call("move", active.node, member.name).returncode != 0
    active.stop()
    assert deployment.find_active() is not member


@pytest.mark.parametrize("exists", [True, pytest.param(False, marks=slow)])
def test_a_machine_that_lacks_a_database_option_does_not_take_over(
    deployment: Deployment, exists: bool
) -> None:
    active = start_with_more(deployment, "--database")
    rows = [7] if exists else []
    if exists:
        active.write(rows, EXTRA)
    member = replace_machine(deployment, "--database", "data/")
    check_never_takes_over(deployment, member, LACKING)
    assert LACKING in member.call("health", member.node).stderr

    member.stop()
    member.flags = active.flags
    if deployment.start() is not member:
        deployment.move_to(member)
    member.write([8], EXTRA)
    deployment.until_files([*rows, 8], EXTRA)


@slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has --files")
@pytest.mark.parametrize("flags", [[], ["--files", "data/"]])
def test_a_machine_that_lacks_a_folder_does_not_take_over(
    deployment: Deployment, flags: list[str]
) -> None:
    active = start_with_more(deployment, "--files")
    active.run("open('more/upload', 'w').close()")
    active.write([2])
    member = replace_machine(deployment, "--database", "data/", *flags)
    check_never_takes_over(deployment, member, "add --files")


@slow
def test_a_restored_node_that_lacks_a_database_option_does_not_start(
    single: Member, tmp_path: Path
) -> None:
    backups = tmp_path / "backups"
    (single.folder / "more").mkdir()
    single.flags += ["--database", "more/"]
    single.variables["QUORUMLITE_BACKUPS"] = str(backups)
    single.start()
    single.write([1], EXTRA)
    index = single.status()["applied_index"]
    eventually(lambda: (single.status()["backup_index"] or 0) >= index)
    single.stop()
    other = Member(tmp_path / "other")
    other.tool("restore", backups, other.node)
    try:
        other.spawn()
        eventually(lambda: other.lines(LACKING) or other.poll_line(0) is not None)
        assert other.poll_line(0) is None
        other.tool("databases", other.node, "drop", EXTRA)
        other.wait()
    finally:
        other.kill()


def switch(member: Member, release: str) -> Path:
    """Point the link `data` at a folder of `releases`."""
    folder = member.folder / "releases" / release
    folder.mkdir(parents=True, exist_ok=True)
    if not member.data.is_symlink():
        member.data.rmdir()
    (member.folder / "next").symlink_to(folder)
    (member.folder / "next").replace(member.data)
    return folder


@pytest.mark.parametrize("place", ["file", pytest.param("folder", marks=slow)])
def test_no_commit_is_acknowledged_behind_a_switched_link(
    deployment: Deployment, place: str
) -> None:
    if place == "file":
        deployment.use_single_file()
    for member in deployment.members:
        member.node = switch(member, "1") / member.node.name
    active = deployment.start_with([1])
    active.run("db = connect()")
    write_plain(switch(active, "2") / "app.db", [1])

    with pytest.raises(RemoteError, match="unable to open"):
        active.write([2])
    assert rows_in(active.data / "app.db") == [1]
    eventually(lambda: "Switch the symbolic link back" in active.call("health", active.node).stderr)
    # An open connection still has the replicated file.
    active.run("insert(db, [3])")

    switch(active, "1")
    active.write([4])
    eventually(active.is_healthy)
    active.kill()
    deployment.find_active()
    deployment.check_usable([1, 3, 4])


@slow
def test_a_standby_with_a_switched_link_does_not_take_over(deployment: Deployment) -> None:
    for member in deployment.members:
        member.node = switch(member, "1") / member.node.name
    active = deployment.start_with([1])
    standbys = deployment.standbys
    for standby in standbys:
        switch(standby, "2")
    active.stop()
    for standby in standbys:
        standby.until_line("Switch the symbolic link back")
        assert standby.poll_line(0) is None
    switch(standbys[0], "1")
    assert deployment.find_active().read() == [1]


@pytest.mark.parametrize("release", ["empty", "old copy", "whole copy"])
def test_a_restart_behind_a_switched_link_loses_no_commit(single: Member, release: str) -> None:
    old = switch(single, "1")
    new = old.with_name("2")
    for value in (1, 2):
        single.start()
        single.write([value])
        single.stop()
        if release == ("old copy", "whole copy")[value - 1]:
            subprocess.run(["cp", "-a", old, new], check=True)
    switch(single, "2")
    if release == "whole copy":
        single.start()
        assert single.read() == [1, 2]
        return
    refused = single.call("run", *single.flags, "--", "true")
    assert refused.returncode != 0
    assert f"the node in {old / '.quorumlite'} has the application's commits" in refused.stderr


def test_a_release_may_link_to_a_shared_database(single: Member) -> None:
    shared = single.folder / "shared"
    shared.mkdir()
    single.flags = ["--database", "data/app.db"]
    single.node = shared / "app.db.quorumlite"
    (switch(single, "1") / "app.db").symlink_to(shared / "app.db")
    single.start()
    single.write([1])
    (switch(single, "2") / "app.db").symlink_to(shared / "app.db")
    single.write([2])
    single.stop()
    single.start()
    assert single.read() == [1, 2]
    assert single.is_healthy()
