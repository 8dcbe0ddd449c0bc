"""`quorumlite run` as a supervisor. `make deployment-test` measures its failover times."""

import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest
from harness import HANG, find_free_port
from machines import TOOL, Machine, eventually, find_active, is_alive
from skips import skip_without

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tracks descendants")

RUN = [*TOOL, "run", "--database", "app.db"]
IDLE = "import os, time; print('started', os.getpid()); time.sleep(600)"
READER = """
import os, sqlite3, time
db = sqlite3.connect("app.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS event(id)")
print("started", os.getpid())
while True:
    db.execute("SELECT * FROM event")
    time.sleep(0.001)
"""
# Like Synapse, it allocates IDs in memory, so a second instance would break the primary key.
WRITER = """
import itertools, os, sqlite3, time
db = sqlite3.connect("app.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS event(id INTEGER PRIMARY KEY, instance)")
(last,) = db.execute("SELECT coalesce(max(id), 0) FROM event").fetchone()
print("started", os.getpid())
for id in itertools.count(last + 1):
    db.execute("INSERT INTO event VALUES (?, ?)", (id, os.getpid()))
    os.write(1, b"acknowledged %d|%d\\n" % (id, os.getpid()))
    time.sleep(0.05)
"""


def start(machines: list[Machine], program: str, *flags: str) -> tuple[Machine, list[Machine]]:
    """Start all machines, and return the active one and the standbys."""
    for machine in machines:
        machine.start(program, *flags)
    active = find_active(machines)
    active.wait_for("started")
    standbys = [machine for machine in machines if machine is not active]
    for standby in standbys:
        standby.wait_for(f"standby: the command runs on {active.name}")
    return active, standbys


def command_pid(machine: Machine) -> int:
    return int(eventually(lambda: re.findall(r"started (\d+)", machine.output()))[-1])


def applied_index(machine: Machine) -> int:
    (index,) = re.findall(r"^quorumlite_applied_index.* (\d+)$", machine.get("/metrics")[1], re.M)
    return int(index)


def check_history(
    machines: list[Machine], survivor: Machine, instances: int, resumed: Machine | None = None
) -> None:
    """Every acknowledged row exists, and each instance's rows precede its successor's."""
    output = "".join(machine.output() for machine in machines)
    rows = survivor.query("SELECT id, instance FROM event")
    assert set(re.findall(r"acknowledged (.*)\n", output)) <= set(rows)
    writers = [row.split("|")[1] for row in rows]
    changes = sum(before != after for before, after in pairwise(writers))
    assert changes + 1 == len(set(writers)) == instances
    # A suspended instance that resumes can meet its successor's rows just before it is killed.
    assert not any("UNIQUE" in machine.output() for machine in machines if machine is not resumed)


def test_one_instance_runs_and_the_others_take_over(machines: list[Machine]) -> None:
    hooks = ["--on-active", "echo up >>hooks", "--on-standby", "echo down >>hooks"]
    first, (second, third) = start(machines, WRITER, *hooks)
    output = "".join(machine.output() for machine in machines)
    assert output.count("founded a new cluster of 3 members") == 1
    assert output.count("joined a cluster of 3 members as a voter") == 2
    assert "warning" not in output
    assert second.get("/active") == (503, "standby\n")
    assert re.search(r"quorumlite_application_active.* 1\n", first.get("/metrics")[1])
    assert f"active   {first.name}" in second.tool("status")

    def leads(machine: Machine) -> bool:
        return bool(third.status()["leader_id"] == machine.name)

    eventually(lambda: leads(first))
    first.tool("transfer", second.name)
    eventually(lambda: leads(first))
    assert first.output().count("started") == 1

    assert second.name in third.tool("move", second.name)
    second.wait_for("acknowledged")
    assert (first.folder / "hooks").read_text().split() == ["down", "up", "down"]
    assert not is_alive(command_pid(first))

    os.kill(command_pid(second), signal.SIGKILL)
    second.wait_for("standby: the command has ended (signal: 9")
    successor = find_active([first, third])
    successor.wait_for(f"|{eventually(lambda: is_alive(pid := command_pid(successor)) and pid)}")
    check_history(machines, third, instances=3)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_standby_replaces_a_run_that_ends(machines: list[Machine], number: int) -> None:
    active, standbys = start(machines, WRITER)
    active.wait_for("acknowledged")
    active.process.send_signal(number)
    assert active.process.wait(HANG) == -number
    eventually(lambda: not is_alive(command_pid(active)))
    find_active(standbys).wait_for("acknowledged")
    check_history(machines, standbys[0], instances=2)


def test_every_kind_of_write_is_fenced(machines: list[Machine]) -> None:
    reveal = "import os; print(os.environ['QUORUMLITE_RUN'])"
    active, (standby, _) = start(machines, f"{reveal}; {IDLE}")
    (fence,) = re.findall(r"^/.*", active.output(), re.MULTILINE)
    program = """
import os, quorumlite
from quorumlite import dbapi2
node = quorumlite.open("app.db.quorumlite")
node.backup("copy.db", overwrite=True)
def transaction(mode):
    with node.transaction(mode=mode) as open:
        open.execute(sql)
def driver(level):
    db = dbapi2.connect("app.db.quorumlite", isolation_level=level)
    db.execute(sql)
    db.commit()
sql = "INSERT INTO t VALUES (1)"
for write in [
    lambda: node.load("copy.db"),
    lambda: node.execute(sql),
    lambda: node.enqueue(sql).wait(),
    lambda: transaction("immediate"),
    lambda: transaction("optimistic"),
    lambda: driver(None),
    lambda: driver("DEFERRED"),
    lambda: dbapi2.connect("app.db.quorumlite").executescript(sql),
    lambda: node.execute(sql, key="applied before the move"),
]:
    try:
        write()
        print("written")
    except Exception as error:
        # sqlite3 has only SQLite's message. The reason goes to standard error.
        is_replaced = "no longer the active" in str(error) or str(error) == "disk I/O error"
        print("replaced" if is_replaced else repr(error))
"""

    def write() -> list[str]:
        done = active.call(sys.executable, "-c", program, QUORUMLITE_RUN=fence)
        assert all("INSTANCE_REPLACED" in line for line in done.stderr.splitlines())
        return done.stdout.splitlines()

    standby.query("CREATE TABLE t(v)")
    assert write() == ["written"] * 9
    active.tool("move", standby.name)
    assert write() == ["replaced"] * 8 + ["written"]
    # A new instance on the same machine does not make the old one valid again.
    active.tool("move", active.name)
    assert write() == ["replaced"] * 8 + ["written"]
    assert standby.query("SELECT count(*) FROM t") == ["8"]


def test_migrations_take_turns_before_all_instances(machines: list[Machine]) -> None:
    migration = machines[0].folder.parent / "migrate.py"
    migration.write_text("""
import os, sqlite3, time
db = sqlite3.connect("app.db")
if not db.execute("SELECT * FROM sqlite_schema").fetchall():
    while not os.path.exists("../proceed"):
        time.sleep(0.01)
    db.execute("CREATE TABLE account(name)")
""")
    for machine in machines:
        machine.start(IDLE, "--instances", "all", "--before", f"{sys.executable} {migration}")
    eventually(lambda: sum("another machine's --before" in it.output() for it in machines) == 2)
    migration.with_name("proceed").touch()
    for machine in machines:
        machine.wait_for("started")
        assert machine.is_active()
        assert "failed" not in machine.output()
    last = machines[-1]
    last.process.terminate()
    last.process.wait(HANG)
    last.start(IDLE, "--instances", "one")
    last.wait_for("runs on n1, n2 with --instances all")
    assert "started" not in last.output()


def test_one_instance_does_not_rely_on_an_old_poll_of_the_members(machines: list[Machine]) -> None:
    *others, last = machines
    hook = "touch held; until [ -e proceed ]; do sleep 0.01; done"
    for machine in machines:
        machine.start(
            IDLE, "--instances", "one" if machine is last else "all", "--on-standby", hook
        )
    eventually(lambda: all((machine.folder / "held").exists() for machine in machines))
    for machine in others:
        (machine.folder / "proceed").touch()
    for machine in others:
        machine.wait_for("started")
        eventually(machine.is_active)
    # Its node has polled the others before they began, and does so only every five seconds.
    (last.folder / "proceed").touch()
    eventually(lambda: re.search("with --instances all|active:", last.output()))
    assert "active:" not in last.output()
    last.wait_for("runs on n1, n2 with --instances all")


@pytest.mark.parametrize("is_being_adopted", [False, pytest.param(True, marks=pytest.mark.release)])
def test_a_replaced_file_is_replicated_before_the_application_moves(
    machines: list[Machine], is_being_adopted: bool
) -> None:
    # On Linux, `run` also waits this long for a file that seems to have another writer.
    for machine in machines:
        machine.variables["QUORUMLITE_TIMEOUT"] = "2" if is_being_adopted else "30"
    create = (
        "import sqlite3; sqlite3.connect('app.db').execute('CREATE TABLE IF NOT EXISTS event(id)')"
    )
    active, (standby, _) = start(machines, f"{create}; {IDLE}", "--adopt-replaced")
    with closing(sqlite3.connect(active.folder / "restored.db")) as restored:
        restored.execute("CREATE TABLE event(id, padding)")
        rows = [(n,) for n in range(7500 if is_being_adopted else 1)]
        restored.executemany("INSERT INTO event VALUES (?, randomblob(20000))", rows)
        restored.commit()
    before = applied_index(standby)
    (active.folder / "restored.db").rename(active.folder / "app.db")
    if is_being_adopted:
        # Each chunk of the file is a log entry.
        eventually(lambda: applied_index(standby) > before + 2)
        os.kill(command_pid(active), signal.SIGTERM)
        active.wait_for("standby: the command has ended")
    else:
        active.tool("move")
    assert standby.query("SELECT count(*) FROM event") == [str(len(rows))]
    assert not list(active.folder.glob("*.kept-*"))


def test_a_load_on_a_standby_rolls_a_writing_application_back(machines: list[Machine]) -> None:
    active, (standby, _) = start(machines, WRITER)
    active.wait_for("acknowledged")
    with closing(sqlite3.connect(standby.folder / "one.db")) as restored:
        restored.execute("CREATE TABLE event(id INTEGER PRIMARY KEY, instance)")
        restored.execute("INSERT INTO event VALUES (-1, 'restored')")
        restored.commit()
    first_row = f"1|{command_pid(active)}"
    assert first_row in standby.query("SELECT * FROM event")
    standby.tool("load", "--replace", "one.db", "--database", "main")
    standby.tool("move")
    for machine in machines:
        rows = machine.query("SELECT * FROM event")
        assert rows[0] == "-1|restored"
        assert first_row not in rows


def test_a_move_fails_if_the_hook_of_its_target_does(machines: list[Machine]) -> None:
    active, (standby, _) = start(machines, IDLE, "--on-active", "test ! -e broken")
    (standby.folder / "broken").touch()
    done = active.call(*TOOL, "move", "app.db.quorumlite", standby.name)
    assert "did not" in done.stderr
    assert "the --on-active command has failed" in standby.output()
    assert find_active(machines) is not standby


def test_a_command_that_keeps_ending_is_retried_and_its_node_stays(machines: list[Machine]) -> None:
    first, *joiners = machines
    for machine in machines:
        del machine.variables["QUORUMLITE_PEERS"]
    first.start(IDLE, "--instances", "all")
    first.wait_for("started")
    for joiner in joiners:
        joiner.variables["QUORUMLITE_JOIN"] = first.address
        joiner.start("raise SystemExit(3)", "--instances", "all")
    for joiner in joiners:
        joiner.wait_for("use --once")
        assert "has ended (exit status: 3)" in joiner.output()
        assert "again in 2 s" in joiner.output()
    eventually(lambda: first.status()["failures_tolerated"] == 1)
    assert "behind" not in first.output()


def test_a_joiner_that_runs_once_gets_no_vote(alone: Machine, machines: list[Machine]) -> None:
    alone.start(IDLE)
    alone.wait_for("started")
    for joiner in machines[1:]:
        joiner.variables |= {"QUORUMLITE_PEERS": "", "QUORUMLITE_JOIN": alone.address}
        joiner.start(IDLE, "--once")
        joiner.wait_for("started")
    for joiner in machines[1:]:
        os.kill(command_pid(joiner), signal.SIGTERM)
        assert joiner.process.wait(HANG) == -signal.SIGTERM
    alone.query("CREATE TABLE t(v)")
    assert [member["role"] for member in alone.status()["members"]].count("voter") == 1


def test_a_forgotten_join_is_reported(alone: Machine, machines: list[Machine]) -> None:
    other = machines[1]
    del other.variables["QUORUMLITE_PEERS"]
    for machine in alone, other:
        machine.start(WRITER)
    for machine in alone, other:
        machine.wait_for("acknowledged")
    assert "founded a new cluster of 1 member\n" in other.output()
    assert "neither QUORUMLITE_JOIN nor QUORUMLITE_PEERS is set" in other.output()
    other.process.terminate()
    other.process.wait(HANG)
    other.variables["QUORUMLITE_JOIN"] = alone.address
    other.start(WRITER)
    assert other.process.wait(HANG) != 0
    assert "SQLite can still read its writes" in other.output()
    with closing(sqlite3.connect(other.folder / "app.db")) as db:
        assert db.execute("SELECT count(*) FROM event").fetchone()[0] > 0


def test_a_second_run_runs_once_but_another_holder_is_no_supervisor(alone: Machine) -> None:
    alone.spawn("serve", "app.db.quorumlite")
    alone.wait_for("ready")
    server = alone.process
    alone.start(WRITER)
    alone.wait_for("acknowledged")
    assert alone.status()["active_node"] == "n1"
    done = alone.call(*RUN, "--", sys.executable, "-c", "raise SystemExit(5)")
    assert done.returncode == 5
    assert "this command runs once" in done.stderr
    server.terminate()

    def owner() -> object:
        # Between the two owners, the command fails because it finds no node.
        done = alone.call(*TOOL, "status", "app.db.quorumlite", "--json")
        return json.loads(done.stdout or "{}").get("owner_pid")

    eventually(lambda: owner() == alone.process.pid)
    alone.wait_for("acknowledged", alone.output().count("acknowledged") + 2)
    assert alone.output().count("started") == 1


def test_a_run_that_overlaps_its_predecessor_becomes_the_supervisor(alone: Machine) -> None:
    alone.start(IDLE)
    alone.wait_for("started")
    old, alone.health = alone.process, f"127.0.0.1:{find_free_port()}"
    alone.start(IDLE, "--instances", "one")
    alone.wait_for("shared with process")
    old.terminate()
    eventually(alone.is_active)
    assert "this command runs once" in alone.call(*RUN, "--", sys.executable, "-c", "").stderr


def test_forked_children_share_the_node_of_run(alone: Machine) -> None:
    # As in Roundup, each request has a process. The first exits during the second's transaction.
    program = """
import os, quorumlite, sqlite3, time
def request(pause):
    if pid := os.fork():
        return pid
    db = sqlite3.connect("app.db")
    with quorumlite.open("app.db.quorumlite") as node:
        assert not node.is_owner
    pause(db)
    os._exit(0)
def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)
def first(db):
    db.execute("CREATE TABLE t(v)")
    os.mkdir("created")
    wait_for("begun")
def second(db):
    db.execute("INSERT INTO t VALUES (1)")
    os.mkdir("begun")
    wait_for("exited")
    db.commit()
one = request(first)
wait_for("created")
other = request(second)
assert os.waitpid(one, 0)[1] == 0
os.mkdir("exited")
assert os.waitpid(other, 0)[1] == 0
"""
    done = alone.call(*RUN, "--", sys.executable, "-c", program)
    assert done.returncode == 0, done.stderr
    assert done.stderr.count("quorumlite:") == 1
    assert alone.query("SELECT count(*) FROM t") == ["1"]


@linux
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_daemon_keeps_the_node_and_ends_with_run(alone: Machine, number: int) -> None:
    alone.start(f"import os\nif os.fork() or os.setsid() or os.fork(): os._exit(0)\n{WRITER}")
    alone.wait_for("stays for its background processes")
    alone.wait_for("acknowledged", alone.output().count("acknowledged") + 2)
    assert alone.is_active()
    alone.signal_all(number)
    alone.process.wait(HANG)
    eventually(lambda: not is_alive(command_pid(alone)))


def test_a_child_needs_only_pythonpath(alone: Machine) -> None:
    # As Mailman starts its runners.
    alone.start(f"""
import os, subprocess, sys
subprocess.run([sys.executable, "-uc", {WRITER!r}], env={{"PYTHONPATH": os.environ["PYTHONPATH"]}})
""")
    alone.wait_for("acknowledged")
    assert alone.query("SELECT min(id) FROM event") == ["1"]


@pytest.mark.slow
def test_a_suspended_machine_is_replaced_and_ends_its_command(machines: list[Machine]) -> None:
    active, standbys = start(machines, WRITER)
    active.wait_for("acknowledged")
    active.signal_all(signal.SIGSTOP)
    successor = find_active(standbys)
    successor.wait_for(f"member {active.name} is unreachable")
    active.signal_all(signal.SIGCONT)
    assert not active.is_active()
    active.wait_for(f"standby: the command runs on {successor.name}")
    successor.wait_for(f"member {active.name} is reachable again")
    check_history(machines, successor, instances=2, resumed=active)


@pytest.mark.slow
def test_the_command_of_a_suspended_run_is_killed(machines: list[Machine]) -> None:
    active, standbys = start(machines, IDLE)
    active.process.send_signal(signal.SIGSTOP)
    successor = find_active(standbys)
    eventually(lambda: not is_alive(command_pid(active)))
    active.process.send_signal(signal.SIGCONT)
    active.wait_for(f"standby: the command runs on {successor.name}")


@pytest.mark.slow
def test_a_leader_without_a_majority_keeps_no_learner_active(machines: list[Machine]) -> None:
    *voters, learner = machines
    for voter in voters:
        voter.variables["QUORUMLITE_PEERS"] = ",".join(other.address for other in voters)
        voter.spawn("serve", "app.db.quorumlite")
    learner.variables["QUORUMLITE_JOIN"] = voters[0].variables["QUORUMLITE_PEERS"]
    learner.variables |= {"QUORUMLITE_PEERS": "", "QUORUMLITE_ROLE": "learner"}
    learner.start(IDLE)
    eventually(learner.is_active)
    leader = learner.status()["leader_id"]
    next(voter for voter in voters if voter.name != leader).signal_all(signal.SIGSTOP)
    eventually(lambda: not learner.is_active())


@pytest.mark.slow
def test_the_command_survives_a_short_loss_of_the_majority_only(machines: list[Machine]) -> None:
    active, standbys = start(machines, IDLE)

    def lose_majority() -> None:
        for standby in standbys:
            standby.signal_all(signal.SIGSTOP)
        eventually(lambda: not active.is_active())

    def restore_majority() -> None:
        for standby in standbys:
            standby.signal_all(signal.SIGCONT)

    lose_majority()
    restore_majority()
    eventually(active.is_active)
    assert "".join(machine.output() for machine in machines).count("started") == 1
    lose_majority()
    active.wait_for("the majority is lost")
    active.wait_for("ending the command, because this machine cannot reach a majority")
    eventually(lambda: not is_alive(command_pid(active)))
    restore_majority()
    active.wait_for("the cluster has a majority again")
    find_active(machines)


@pytest.mark.slow
def test_a_long_write_restarts_nothing(machines: list[Machine]) -> None:
    program = """
import sqlite3, time
db = sqlite3.connect("app.db")
print("started")
began, rows = time.monotonic(), 10_000
while time.monotonic() - began < 12:
    began, rows = time.monotonic(), rows * 2
    with db:
        db.execute("CREATE TABLE IF NOT EXISTS t(v)")
        db.execute("INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n "
                   "WHERE i < ?) SELECT count(*) FROM n", (rows,))
print("finished")
time.sleep(600)
"""
    active, _ = start(machines, program)
    eventually(lambda: re.search("finished|ending the command", active.output()), 4 * HANG)
    assert "finished" in active.output()
    assert "".join(machine.output() for machine in machines).count("started") == 1


def is_killed(pid: str) -> bool:
    """Whether the process has ended, or will once it is no longer blocked by a frozen disk."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return True
    # A fatal signal stays pending for the process, and the kernel then discards later ones.
    pending = int(status.split("ShdPnd:")[1].split()[0], 16)
    return any(pending >> (number - 1) & 1 for number in (signal.SIGTERM, signal.SIGKILL))


@linux
@pytest.mark.slow
@pytest.mark.parametrize("program", [IDLE, READER, WRITER], ids=["idle", "reading", "writing"])
def test_an_instance_moves_when_its_disk_hangs(machines: list[Machine], program: str) -> None:
    first = machines[0]
    image, disk = first.folder / "image", first.folder / "app.db.quorumlite"
    disk.mkdir()
    mount = f"mkfs.ext4 -q {image} 512M && mount -o loop {image} {disk}"
    if subprocess.run(mount, shell=True, check=False).returncode != 0:
        skip_without("root and loop devices")
    try:
        start(machines, program)
        eventually(lambda: first.call(*TOOL, "move", str(disk), first.name).returncode == 0)
        eventually(first.is_active)
        pid = eventually(lambda: re.findall(r"started (\d+)", first.output()))[-1]
        subprocess.run(["fsfreeze", "--freeze", disk], check=True)
        find_active(machines[1:])
        assert not first.is_active()
        eventually(lambda: is_killed(pid))
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=True)
        # If the node's threads block on its shared memory, the watchdog kills the command instead.
        reports = ("ending the command", "blocked by its disk")
        eventually(lambda: any(report in first.output() for report in reports))
        assert "majority" not in first.output()
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", disk], check=False)
        first.close()
        subprocess.run(["umount", "--lazy", disk], check=True)
