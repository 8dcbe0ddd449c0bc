"""`run --if-active`: a cron job that is installed on all machines."""

import os
import shlex
import signal
import subprocess
import sys

import pytest
from harness import HANG
from machines import TOOL, Machine, eventually, find_active, is_alive

pytestmark = pytest.mark.skipif(os.name == "nt", reason="needs signals and process groups")
linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tracks descendants")

IDLE = "import time; print('started'); time.sleep(600)"
JOB = """
import sqlite3, sys
db = sqlite3.connect("app.db", isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS job(step)")
db.execute("INSERT INTO job VALUES ('first')")
print("done", flush=True)
"""
# The commit of a replaced instance does not return, so another thread says when it has had time.
LATE_WRITE = """
import threading
sys.stdin.readline()
threading.Timer(1, lambda: print(flush=True)).start()
db.execute("INSERT INTO job VALUES ('late')")
"""


def command(program: str, database: str = "app.db") -> list[str]:
    return [
        *TOOL,
        "run",
        "--database",
        database,
        "--if-active",
        "--",
        sys.executable,
        "-c",
        program,
    ]


def run_job(machine: Machine, program: str = JOB) -> tuple[int, str]:
    done = machine.call(*command(program))
    return done.returncode, done.stdout + done.stderr


def start(machines: list[Machine]) -> tuple[Machine, list[Machine]]:
    for machine in machines:
        machine.start(IDLE)
    active = find_active(machines)
    standbys = [machine for machine in machines if machine is not active]
    for standby in standbys:
        standby.wait_for("standby: the command runs on")
    return active, standbys


def test_a_job_runs_only_beside_the_active_instance(machines: list[Machine]) -> None:
    active, (standby, stopped) = start(machines)
    stopped.signal_all(signal.SIGKILL)
    stopped.process.wait()
    results = [run_job(machine) for machine in (active, standby, stopped)]
    assert results == [(0, "done\n"), (0, ""), (0, "")]
    assert standby.query("SELECT * FROM job") == ["first"]
    assert run_job(active, "raise SystemExit(7)") == (7, "")
    assert active.output().count("started") == 1

    mistyped = standby.call(*command(JOB, "ap.db"))
    assert "the same --database" in mistyped.stderr
    assert not list(standby.folder.glob("ap.db*"))


def test_a_job_cannot_commit_after_a_move(machines: list[Machine]) -> None:
    active, (standby, _) = start(machines)
    pipes = dict.fromkeys(["stdin", "stdout"], subprocess.PIPE)
    with subprocess.Popen(command(JOB + LATE_WRITE), cwd=active.folder, text=True, **pipes) as job:
        try:
            assert job.stdout.readline() == "done\n"
            # Its `run` cannot end it now, so only the fence protects the database.
            job.send_signal(signal.SIGSTOP)
            standby.tool("move", standby.name)
            print(file=job.stdin, flush=True)
            assert job.stdout.readline() == "\n"
        finally:
            job.send_signal(signal.SIGCONT)
        assert job.wait(HANG) != 0
    assert standby.query("SELECT * FROM job") == ["first"]


def test_a_job_ends_with_its_instance_and_does_not_keep_it_active(machines: list[Machine]) -> None:
    active, standbys = start(machines)
    waits = command(JOB + "import time; time.sleep(600)")
    pipes = dict.fromkeys(["stdout", "stderr"], subprocess.PIPE)
    with subprocess.Popen(waits, cwd=active.folder, text=True, **pipes) as job:
        try:
            assert job.stdout.readline() == "done\n"
            active.signal_all(signal.SIGKILL)
            find_active(standbys)
            assert job.wait(HANG) != 0
        finally:
            job.kill()
        assert "no longer runs here" in job.stderr.read()


def test_a_job_does_not_run_during_a_migration(alone: Machine) -> None:
    alone.start(IDLE, "--before", "echo migrating; until test -e finish; do sleep 0.02; done")
    alone.wait_for("migrating")
    assert run_job(alone) == (0, "")
    (alone.folder / "finish").touch()
    eventually(alone.is_active)
    assert run_job(alone) == (0, "done\n")


def test_without_a_cluster_the_job_runs(alone: Machine) -> None:
    alone.variables.clear()
    alone.start(IDLE)
    eventually(alone.is_active)
    assert run_job(alone) == (0, "done\n")


def test_instances_on_all_machines_are_refused(alone: Machine) -> None:
    alone.start(IDLE, "--instances", "all")
    eventually(alone.is_active)
    status, output = run_job(alone)
    assert status != 0
    assert "--instances all" in output


@linux
@pytest.mark.parametrize(
    ("flag", "helper"),
    [
        ("--once", "setsid sleep 600"),
        ("--if-active", "(trap '' TERM; exec sleep 600)"),
    ],
)
def test_a_job_that_leaves_a_helper_returns_its_status(
    alone: Machine, flag: str, helper: str
) -> None:
    alone.start(IDLE)
    eventually(alone.is_active)
    job = f"{helper} & echo $!; exit 7"
    done = alone.call(*TOOL, "run", "--database", "app.db", flag, "--", "sh", "-c", job)
    assert done.returncode == 7, done.stderr
    assert "idle processes that it has left (sleep)" in done.stderr
    eventually(lambda: not is_alive(int(done.stdout)))
    assert alone.is_active()


@linux
def test_a_helper_of_a_migration_does_not_keep_the_application_from_starting(
    alone: Machine,
) -> None:
    alone.start(IDLE, "--before", "setsid sleep 600 &")
    alone.wait_for("started")
    assert "idle processes that it has left (sleep)" in alone.output()


@linux
@pytest.mark.parametrize(
    "program",
    [
        f"{JOB}db.close()\nwhile not os.path.exists('finish'): time.sleep(0.5)\n{JOB}",
        f"while not os.path.exists('finish'): sum(range(200_000)); time.sleep(0.02)\n{JOB * 2}",
    ],
    ids=["has_used_the_database", "computes"],
)
def test_work_that_a_job_leaves_in_the_background_is_finished(alone: Machine, program: str) -> None:
    worker = shlex.join([sys.executable, "-c", f"import os, time\n{program}"])
    job = f"sleep 600 & {worker} & exit 7"
    alone.variables.clear()
    alone.spawn("run", "--database", "app.db", "--once", "--", "sh", "-c", job)
    alone.wait_for("stays for its background processes")
    (alone.folder / "finish").touch()
    assert alone.process.wait(HANG) == 7
    assert alone.query("SELECT count(*) FROM job") == ["2"]
