"""The faults, and the errors that the documentation permits during each.

A fault calls `allow(machines, clients, codes)`, where `clients` is "django", "http", "standby",
"read", "write", "upload", two of those words, or "" for all. The permission ends when the fault's
function returns and all nodes are ready. Any other failed request fails the run.
"""

import contextlib
import errno
import itertools
import mmap
import os
import random
import secrets
import signal
import sqlite3
import time
from pathlib import Path

import quorumlite
from common import CheckError, check
from device_rig import ip

from .checks import COMMIT_UNKNOWN, Limit, query
from .machines import wait_for
from .resources import DATABASE

# Longer than the timeouts of the node and of gunicorn, so that requests cannot wait for the end.
OUTAGE_SECONDS = 35
CONNECTION = ("refused", "disconnected")
# gunicorn ends a worker whose request has taken 30 s, and that worker may be the node's owner.
WORKER_TIMEOUT = (*CONNECTION, "aborted")
# docs/reference/errors.md
NO_MAJORITY = ("NO_LEADER", "NO_QUORUM", "TIMEOUT", "TIMEOUT_MAYBE_APPLIED", "PEER_TIMEOUT")
# docs/guides/existing-applications.md: an instance that is being replaced cannot commit, and is
# killed.
REPLACED = ("SQLITE_IOERR", COMMIT_UNKNOWN, "disconnected")
# The same page: a standby takes over from a silent machine after about 4 s, and from one whose disk
# hangs after 6 to 9 s.
TAKEOVER, DISK_TAKEOVER = 5, 9


def allow_conflicts(run, victim):
    """docs/guides/frameworks.md: open transactions may fail with their node, or with the leader."""
    leads = victim.status()["state"] == "leader"
    run.allow(run.machines if leads else [victim], "django write", ["SQLITE_IOERR"])


def outage(run, victim, takeover_seconds, django_seconds=None):
    """Waits while the other machines must serve, after a pause of at most the given times."""
    others = [machine.name for machine in run.machines if machine is not victim]
    limits = [(others, "standby write", takeover_seconds)]
    if django_seconds:
        clients = itertools.product(others, ["django write", "django read"])
        limits += [([name], client, django_seconds) for name, client in clients]
    start = time.time()
    time.sleep(OUTAGE_SECONDS)
    # A client's own time between requests, and a second for the request or a program's start.
    margin = 2 * run.load.period + 1
    for machines, client, seconds in limits:
        run.limits.append(Limit(machines, client, seconds + margin, start, time.time()))


def move_standby(run, target):
    """Makes `target` the standby application's active machine, unless it is already."""
    if not run.load.standby_write(target):
        run.allow(run.machines, "standby", ["disconnected"])
        target.standby_tool("move", target.name)
        wait_for("the standby application", lambda: run.load.standby_write(target))


def deploy(run, victim):
    """Replaces the workers of one machine after another, as in docs/guides/deployment.md."""
    # docs/concepts/processes.md: the node's own ports are closed during a takeover.
    run.allow(run.machines, "http", CONNECTION)
    for machine in run.machines:
        reload(machine)


def reload(machine):
    old = machine.workers()
    machine.gunicorn.send_signal(signal.SIGHUP)
    wait_for("the old workers to exit", lambda: not old & machine.workers())
    machine.wait_until_ready()


def migration(run, victim):
    """Rebuilds the table that all clients write to, and migrates the tenants. Reads continue."""
    # docs/concepts/transactions.md#sessions: writers wait for the write lock until their timeout.
    run.allow(run.machines, "write", ["SQLITE_BUSY"])
    victim.migrate("0002")
    run.end_permissions()
    victim.manage_tenants("migrate", run.options.tenants)


def kill_worker(run, victim):
    """Kills a worker that does not run the node."""
    run.allow([victim], "django", ["disconnected"])
    kill_process(victim, min(victim.workers() - {victim.status()["owner_pid"]}))


def kill_owner(run, victim):
    """Kills the worker that runs the node."""
    # docs/concepts/processes.md
    run.allow([victim], "http", CONNECTION)
    run.allow([victim], "django", ["disconnected"])
    run.allow([victim], "django write", [COMMIT_UNKNOWN])
    allow_conflicts(run, victim)
    kill_process(victim, victim.status()["owner_pid"])


def kill_process(machine, pid):
    os.kill(pid, signal.SIGKILL)
    wait_for("the worker to exit", lambda: pid not in machine.workers())


def kill_machine(run, victim):
    """Kills all processes of one machine."""
    run.allow([victim], "", CONNECTION)
    allow_conflicts(run, victim)
    victim.kill()
    outage(run, victim, TAKEOVER)
    victim.start()


def kill_cluster(run, victim):
    """Kills all processes of all machines."""
    run.allow(run.machines, "", CONNECTION)
    for machine in run.machines:
        machine.kill()
    for machine in run.machines:
        machine.start()


def rotation(run, victim):
    """Rotates the secret as in docs/runbooks/upgrade.md. No request may fail."""
    old, new = victim.options["secret"], secrets.token_hex(32)
    for secret, accepted in (old, [new]), (new, [old]), (new, []):
        for machine in run.machines:
            machine.options |= {"secret": secret, "accepted_secrets": accepted}
            restart(machine)
        # docs/concepts/devices.md: the replica and the device must connect between the rounds.
        run.deployment.wait_until_healthy()
        run.load.device.connect()
    try:
        quorumlite.open("old-secret", role="learner", join=run.deployment.peers, secret=old).close()
    except quorumlite.Error as error:
        check(error.code == "FORBIDDEN_CREDENTIALS", f"the old secret gives {error.code}: {error}")
    else:
        raise CheckError("the old secret still gives access")


def restart(machine):
    """Restarts gunicorn while a load balancer would send it no requests."""
    machine.draining = True
    wait_for("the last requests", lambda: not machine.in_flight)
    machine.gunicorn.terminate()
    machine.gunicorn.wait(60)
    machine.start_gunicorn()
    machine.wait_until_ready()
    machine.draining = False


def partition(run, victim):
    """Drops the packets between one machine and the others. It still reaches everything else."""
    run.allow([victim], "http", NO_MAJORITY)
    run.allow([victim], "django", ["SQLITE_IOERR", COMMIT_UNKNOWN])
    # A commit that waits for a majority makes the other writers of its node wait.
    run.allow([victim], "write", ["SQLITE_BUSY"])
    allow_conflicts(run, victim)
    run.allow([victim], "standby", REPLACED)
    rules = [
        f"from {source.address} to {target.address} blackhole"
        for source in run.machines
        for target in run.machines
        if victim in (source, target)
    ]
    ip(*(f"rule add {rule}" for rule in rules))
    outage(run, victim, TAKEOVER)
    check(victim.status()["not_serving"], "the node did not report the partition")
    ip(*(f"rule delete {rule}" for rule in rules))


def full_disk(run, victim):
    """Takes all free space of one machine, and any that the node frees, until it has paused."""
    # docs/runbooks/full-disk.md
    run.allow([victim], "", ["SQLITE_FULL", *NO_MAJORITY])
    run.allow([victim], "django", ["SQLITE_IOERR", COMMIT_UNKNOWN])  # A driver's forms of those.
    run.allow([victim], "write", ["SQLITE_BUSY"])  # As during a partition.
    # A node that frees some space continues briefly. So one query of a request can succeed late and
    # the next time out.
    run.allow([victim], "", WORKER_TIMEOUT)
    allow_conflicts(run, victim)  # A full leader hands over to another voter.
    run.allow([victim], "standby", REPLACED)
    run.allow([victim], "standby upload", ["ENOSPC"])  # The application's own write of a file.
    log = Path(f"{victim.name}.log")
    log_start = log.stat().st_size
    path = victim.disk / "filler"
    with path.open("wb", buffering=0) as filler:

        def fill():
            try:
                while True:
                    filler.write(bytes(2**20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise

        def paused():
            fill()
            return victim.status()["not_serving"]

        wait_for("the node to run out of space", paused)
        for _ in range(OUTAGE_SECONDS):
            fill()
            time.sleep(1)
    path.unlink()
    logged = log.read_bytes()[log_start:]
    has_crashed = logged.count(b"Booting worker") > logged.count(b"WORKER TIMEOUT")
    check(not has_crashed, f"a worker has exited on the full disk: see {log}")


def hung_disk(run, victim):
    """Blocks all writes and syncs on the disk of one machine. The others must keep serving."""
    run.allow([victim], "", [*WORKER_TIMEOUT, *NO_MAJORITY, "SQLITE_BUSY"])
    run.allow([victim], "django", ["SQLITE_IOERR", COMMIT_UNKNOWN])
    allow_conflicts(run, victim)
    run.allow([victim], "standby", REPLACED)
    # "When a node is slow" in docs/guides/operations.md
    seconds = 5 if victim.status()["state"] == "leader" else 3
    victim.hung_flag.touch()
    outage(run, victim, DISK_TAKEOVER, seconds)
    for machine in set(run.machines) - {victim}:
        (member,) = (it for it in machine.status()["members"] if it["node_id"] == victim.name)
        check(member["problem"] or not member["reachable"], f"{machine.name} reports no problem")
    victim.hung_flag.unlink()


def flipped_bit(run, victim):
    """Flips a bit of one value in the database file, and reads that row until it is repaired."""
    # docs/runbooks/damaged-replica.md
    run.allow([victim], "", ["SQLITE_IOERR_DATA", "CORRUPTION_PAGES"])
    run.allow([victim], "django", ["SQLITE_IOERR"])  # The transaction has lost its snapshot.
    number = random.randint(1, run.deployment.rows)
    reference, path = f"old-{number:09}", victim.directory / DATABASE

    def is_in_file():
        # A later checkpoint must not overwrite the page.
        victim.app("POST", "/checkpoint")
        return reference.encode() in path.read_bytes()

    wait_for("a checkpoint", is_in_file)
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
        # The value is in the table, in the index, and possibly in free pages.
        while (offset := data.find(reference.encode())) >= 0:
            data[offset] ^= 1

    def repaired():
        """Whether plain SQLite, which verifies nothing, finds the value in both places."""
        run.load.django_read(victim, ("main", reference))
        in_table = f"SELECT reference FROM shop_payment WHERE id = {number}"
        in_index = f"SELECT id FROM shop_payment WHERE reference = '{reference}'"
        with contextlib.suppress(sqlite3.OperationalError):
            return query(path, in_table) + query(path, in_index) == [(reference,), (number,)]

    wait_for("the repair", repaired, victim.options["check_interval"] + 120)


FAULTS = {
    fault.__name__.replace("_", "-"): fault
    for fault in (
        migration,
        deploy,
        kill_worker,
        kill_owner,
        kill_machine,
        kill_cluster,
        rotation,
        partition,
        full_disk,
        hung_disk,
        flipped_bit,
    )
}
