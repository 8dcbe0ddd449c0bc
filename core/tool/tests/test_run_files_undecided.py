"""A file that may have the only copy of some commits makes the application wait for the user."""

import os
import re
import shlex
import shutil
from pathlib import Path

import pytest
from deployments import QUESTION, Deployment, Member, rows_in, write_plain
from machines import eventually
from problems import problem

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
slow = pytest.mark.slow


def run_standalone(member: Member, rows: list[int]) -> None:
    variables = member.variables
    member.variables = {name: variables[name] for name in variables if "PEERS" not in name}
    del member.variables["QUORUMLITE_LISTEN"]
    member.start()
    member.write(rows)
    if "QUORUMLITE_MAX_LOG_BYTES" in variables:
        for value in range(4):
            member.write([value], "large.db", padding=3 << 20)
        eventually(lambda: member.status()["purged_index"] > 8)
    member.stop()
    member.variables = variables


def found_without(deployment: Deployment, joiner: Member) -> Member:
    """Start a cluster of the other two members, which `joiner` can join later."""
    first, second = (member for member in deployment.members if member is not joiner)
    addresses = [member.variables["QUORUMLITE_LISTEN"] for member in (first, second)]
    for member in deployment.members:
        member.variables["QUORUMLITE_PEERS"] = ",".join(addresses)
    joiner.variables["QUORUMLITE_JOIN"] = joiner.variables.pop("QUORUMLITE_PEERS")
    first.spawn()
    second.spawn()
    return deployment.find_active()


def until_asked(member: Member) -> str:
    """The log, the status and `health` have the same question."""
    question = member.until_line(QUESTION).removeprefix("quorumlite: ")
    eventually(lambda: problem(member.status(), "DATABASE_UNUSABLE") == question)
    health = member.call("health", member.node)
    assert health.returncode != 0
    assert question in health.stderr
    return question


def choose(member: Member, choice: str) -> None:
    command = re.search(f"quorumlite ({choice} \\S+quorumlite)", until_asked(member))
    assert command
    member.tool(*shlex.split(command[1]))


def starts(deployment: Deployment) -> int:
    return len(deployment.lines("active: "))


@pytest.mark.parametrize(
    ("place", "choice"),
    [
        ("folder", "adopt"),
        pytest.param("file", "adopt", marks=slow),
        pytest.param("file", "reject", marks=slow),
    ],
)
def test_work_between_standalone_and_peers_waits_for_the_user(
    deployment: Deployment, place: str, choice: str
) -> None:
    if place == "file":
        deployment.use_single_file()
    first = deployment.members[0]
    run_standalone(first, [1])
    write_plain(first.data / "app.db", [2])
    deployment.spawn()

    eventually(lambda: deployment.lines(QUESTION) or starts(deployment))
    assert not starts(deployment)
    for member in deployment.members:
        assert "on n1" in until_asked(member)
    # The question survives a crash.
    first.kill()
    asked = len(first.lines(QUESTION))
    first.spawn()
    eventually(lambda: len(first.lines(QUESTION)) > asked)
    assert not starts(deployment)

    choose(first, choice)
    deployment.find_active()
    deployment.check_usable([1, 2] if choice == "adopt" else [1])
    first.until_kept([1, 2])
    for member in deployment.members:
        eventually(member.is_healthy)


@slow
def test_a_changed_file_is_the_only_version_if_the_log_cannot_rebuild_the_old_one(
    deployment: Deployment,
) -> None:
    first = deployment.members[0]
    first.variables["QUORUMLITE_MAX_LOG_BYTES"] = str(1 << 20)
    run_standalone(first, [1])
    write_plain(first.data / "app.db", [2])
    deployment.start()
    deployment.check_usable([1, 2])


@slow
def test_a_database_that_was_created_between_standalone_and_peers_is_not_lost(
    deployment: Deployment,
) -> None:
    first = deployment.members[0]
    run_standalone(first, [1])
    write_plain(first.data / "new.db", [2])
    assert "new.db" in deployment.start().databases()
    deployment.check_usable([2], "new.db")


@slow
def test_work_while_the_whole_cluster_is_stopped_waits_for_the_user(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    standby = deployment.standbys[0]
    deployment.stop()
    write_plain(active.data / "app.db", [2])
    write_plain(active.data / "new.db", [3])
    before = starts(deployment)
    standby.spawn()
    active.spawn()
    until_asked(standby)
    assert starts(deployment) == before
    choose(active, "adopt")
    deployment.start()
    deployment.check_usable([1, 2])
    deployment.check_usable([3], "new.db")


@pytest.mark.parametrize("cluster_has", ["table", pytest.param("nothing", marks=slow)])
def test_the_machine_with_the_data_joins_an_empty_cluster(
    deployment: Deployment, cluster_has: str
) -> None:
    joiner = deployment.members[2]
    active = found_without(deployment, joiner)
    if cluster_has == "table":
        active.write([])
    joiner.replace_file([1, 2])
    joiner.spawn()
    eventually(lambda: joiner.lines(QUESTION) or joiner.lines("standby: "))
    assert not joiner.lines("standby: ")
    choose(joiner, "adopt")
    joiner.until_line("standby: ")
    deployment.check_usable([1, 2])
    deployment.move_to(joiner)
    deployment.check_usable([1, 2, -1])


@slow
def test_the_undecided_file_of_a_joiner_stops_no_other_machine(deployment: Deployment) -> None:
    joiner = deployment.members[2]
    found_without(deployment, joiner).write([1])
    joiner.replace_file([7])
    joiner.spawn()
    until_asked(joiner)
    others = deployment.members[:2]
    for member in others:
        member.stop()
    for member in others:
        member.spawn()
    assert deployment.find_active() in others
    deployment.check_usable([1])
    # Deleting the file is a choice too.
    joiner.until_kept([7]).unlink()
    joiner.until_line("standby: ")


@pytest.mark.parametrize("machine", ["joiner", pytest.param("last active", marks=slow)])
def test_an_older_state_of_the_database_needs_no_decision(
    deployment: Deployment, tmp_path: Path, machine: str
) -> None:
    seed = write_plain(tmp_path / "seed.db", [1])
    first, _, joiner = deployment.members
    shutil.copy(seed, first.data / "app.db")
    active = found_without(deployment, joiner)
    active.write([2])
    member = joiner if machine == "joiner" else active
    if member is active:
        deployment.stop()
    Path(shutil.copy(seed, tmp_path / "incoming")).replace(member.data / "app.db")
    deployment.start()
    deployment.check_usable([1, 2])
    assert not deployment.lines(QUESTION)
    assert member.is_healthy()


@slow
def test_a_stray_file_on_a_standby_does_not_stop_a_restart(deployment: Deployment) -> None:
    deployment.start_with([1])
    standby = deployment.standbys[0]
    deployment.stop()
    standby.replace_file([7])
    if deployment.start() is not standby:
        deployment.move_to(standby)
    deployment.check_usable([1])
    assert [rows_in(path) for path in standby.kept()] == [[7]]
    assert not deployment.lines(QUESTION)


@slow
def test_a_file_is_asked_about_once_even_if_it_was_kept_before(deployment: Deployment) -> None:
    active = deployment.start_with([1])
    active.replace_file([7])
    kept = active.until_kept([7])
    deployment.check_usable([1])
    for asks in (True, False):
        if deployment.active is not active:
            deployment.move_to(active)
        deployment.stop()
        Path(shutil.copy(kept, active.folder / "incoming")).replace(active.data / "app.db")
        if asks:
            deployment.spawn()
            choose(active, "reject")
            eventually(lambda: all(it["application"] for it in active.status()["members"]))
            deployment.find_active()
        else:
            assert deployment.start().read() == [1, -1]
