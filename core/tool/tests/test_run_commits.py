"""Under `--instances one`, a failover never makes a commit return an error.

Some drivers would ignore it (test_single_row.py). So a commit waits while its outcome is unknown,
and the instance is ended if the commit is lost. Other refusals return at once.
"""

import re
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from machines import TOOL, Machine, eventually, find_active, is_alive
from partitions import Network
from test_run import WRITER, check_history, command_pid, start

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the network needs /proc")
slow = pytest.mark.slow

# In seconds. `run` ends the command after about 11 without a majority.
SHORT_TIMEOUT = 4
# In seconds. For this long, a node's new owner assumes that every instance is supervised.
SUPERVISOR_DELAY = 10
MAX_BYTES = 100_000
# It runs the statements that appear in the file `request`. Like an application that finishes its
# requests before it stops, it does not end at SIGTERM.
APPLICATION = """
import os, pathlib, signal, sqlite3, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
db = sqlite3.connect("app.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)")
print("started", os.getpid())
request = pathlib.Path("request")
while True:
    while not request.exists():
        time.sleep(0.01)
    sql = request.read_text()
    request.unlink()
    try:
        db.execute(sql).fetchall()
        result = "ok"
    except sqlite3.Error as error:
        result = error
    os.write(1, f"{sql}: {result}\\n".encode())
"""


class Instance:
    """The application on the active machine, which is also the leader."""

    def __init__(self, machines: list[Machine], timeout: int = 60) -> None:
        for machine in machines:
            machine.variables["QUORUMLITE_TIMEOUT"] = str(timeout)
        self.machine, self.standbys = start(machines, APPLICATION, "--instances", "one")
        self.pid = command_pid(self.machine)
        eventually(lambda: self.machine.status()["state"] == "leader")

    def send(self, sql: str) -> None:
        draft = self.machine.folder / "draft"
        draft.write_text(sql)
        request = draft.rename(self.machine.folder / "request")
        eventually(lambda: not request.exists())

    def result(self, sql: str) -> str | None:
        found = re.search(f"{re.escape(sql)}: (.*)\n", self.machine.output())
        return found[1] if found else None

    def outcome(self, sql: str) -> str:
        """Wait for the result of `sql`, or return "ended" if the process ends without one."""
        eventually(lambda: self.result(sql) or not is_alive(self.pid))
        return self.result(sql) or "ended"

    def run(self, sql: str) -> str:
        self.send(sql)
        return self.outcome(sql)

    def begin_insert(self) -> None:
        assert self.run("BEGIN IMMEDIATE") == "ok"
        assert self.run("INSERT INTO t VALUES (1, 'instance')") == "ok"


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Machine]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORUMLITE_MAX_DATABASE_BYTES", str(MAX_BYTES))
    return [Machine(tmp_path / name) for name in ("n1", "n2", "n3")]


@pytest.fixture(autouse=True)
def network(machines: list[Machine]) -> Iterator[Network]:
    network = Network(machines)
    yield network
    for machine in machines:
        machine.close()
    network.close()


def count_starts(machines: list[Machine]) -> int:
    return sum(len(re.findall(r"started \d+", machine.output())) for machine in machines)


def has_leader(machines: list[Machine]) -> bool:
    metrics = "".join(machine.get("/metrics")[1] for machine in machines)
    return bool(re.search(r"^quorumlite_leader\b.* 1$", metrics, re.MULTILINE))


@slow
def test_a_commit_waits_beyond_its_timeout_for_the_majority(machines: list[Machine]) -> None:
    instance = Instance(machines, SHORT_TIMEOUT)
    instance.begin_insert()
    for standby in instance.standbys:
        standby.signal_all(signal.SIGSTOP)
    instance.send("COMMIT")
    time.sleep(SHORT_TIMEOUT + 1.5)
    assert instance.result("COMMIT") is None
    # Only one returns, because the two could elect a leader that lacks the commit.
    instance.standbys[0].signal_all(signal.SIGCONT)
    assert instance.outcome("COMMIT") == "ok"
    assert instance.standbys[0].query("SELECT v FROM t") == ["instance"]
    assert count_starts(machines) == 1


def check_lost_commit(instance: Instance, network: Network) -> None:
    machines = [instance.machine, *instance.standbys]
    instance.begin_insert()
    with network.without(instance.machine):
        instance.send("COMMIT")
        eventually(lambda: has_leader(instance.standbys))
        instance.standbys[0].query("INSERT INTO t VALUES (1, 'other')")
    assert instance.outcome("COMMIT") == "ended"
    eventually(lambda: count_starts(machines) == 2)
    assert find_active(machines).query("SELECT v FROM t") == ["other"]


def test_a_lost_commit_ends_the_instance(machines: list[Machine], network: Network) -> None:
    check_lost_commit(Instance(machines), network)


@slow
@pytest.mark.parametrize("pause", [0, SUPERVISOR_DELAY + 1])
def test_a_lost_commit_ends_the_instance_after_run_has_taken_the_node_over(
    machines: list[Machine], network: Network, pause: int
) -> None:
    for machine in machines:
        machine.spawn("serve", "app.db.quorumlite")
    for machine in machines:
        machine.wait_for("ready")
    instance = Instance(machines)
    server = instance.machine.processes[0]
    server.terminate()
    server.wait()
    eventually(lambda: has_leader([instance.machine]))
    time.sleep(pause)
    check_lost_commit(instance, network)


@slow
def test_an_instance_that_stays_cut_off_ends_without_an_answer(
    machines: list[Machine], network: Network
) -> None:
    instance = Instance(machines, SHORT_TIMEOUT)
    instance.begin_insert()
    with network.without(instance.machine):
        assert instance.run("COMMIT") == "ended"
        assert find_active(instance.standbys).query("SELECT v FROM t") == []


@slow
def test_after_a_short_cut_a_commit_has_succeeded_or_never_returns(
    machines: list[Machine], network: Network
) -> None:
    """The new leader lacks the commit, but has usually not replaced the instance yet."""
    instance = Instance(machines)
    instance.begin_insert()
    with network.without(instance.machine):
        instance.send("COMMIT")
        eventually(lambda: has_leader(instance.standbys))
    outcome = instance.outcome("COMMIT")
    rows = find_active(machines).query("SELECT v FROM t")
    assert (outcome, rows) in [("ok", ["instance"]), ("ended", [])]


def test_another_refusal_returns_and_ends_nothing(machines: list[Machine]) -> None:
    # A wait for this timeout would fail the test.
    instance = Instance(machines, timeout=3600)
    too_large = f"INSERT INTO t VALUES (1, zeroblob({MAX_BYTES}))"
    assert instance.run(too_large) == "database or disk is full"
    assert instance.run("INSERT INTO t VALUES (1, 'small')") == "ok"
    assert instance.standbys[0].query("SELECT v FROM t") == ["small"]
    assert is_alive(instance.pid)
    assert count_starts(machines) == 1


@slow
def test_leader_changes_alone_restart_nothing(machines: list[Machine], network: Network) -> None:
    """The application commits without a pause, and would end at its first error."""
    program = WRITER.replace("time.sleep(0.05)", "")
    for machine in machines:
        machine.variables["QUORUMLITE_MAX_DATABASE_BYTES"] = ""
    active, standbys = start(machines, program, "--instances", "one")

    def wait_for_commits() -> None:
        wanted = active.output().count("acknowledged") + 5
        eventually(
            lambda: active.output().count("acknowledged") >= wanted or count_starts(machines) > 1
        )
        assert count_starts(machines) == 1

    def make_leader(machine: Machine) -> None:
        # `run` moves the leadership back at growing intervals, which can interrupt a transfer.
        transfer = [*TOOL, "transfer", "app.db.quorumlite", machine.name]
        eventually(lambda: active.call(*transfer).returncode == 0 and has_leader([machine]))

    for standby in standbys * 3:
        make_leader(standby)
        wait_for_commits()
    make_leader(standbys[0])
    with network.without(standbys[0]):
        eventually(lambda: has_leader([active, standbys[1]]))
        wait_for_commits()
        check_history(machines, active, instances=1)
