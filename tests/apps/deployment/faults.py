"""The faults. Each hits the active machine, yields until another takes over, and then heals."""

import contextlib
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from common import check
from soak.machines import wait_for

from .machines import DIRECTORY, send


def when(what, condition):
    """The time at which `condition` becomes true, more exactly than `wait_for` could tell."""
    deadline = time.monotonic() + 90
    while not condition():
        check(time.monotonic() < deadline, f"waited 90 s for {what}")
        time.sleep(0.02)
    return time.monotonic()


def stop(active, others):
    active.service.terminate()
    yield
    active.stop()
    active.start()


def move(active, others):
    with ThreadPoolExecutor() as pool:
        moved = pool.submit(active.shell, f"quorumlite move {DIRECTORY}")
        yield
        moved.result()


def kill_run(active, others):
    active.service.kill()
    yield
    check(not active.application(), "the application has outlived its `run`")
    active.service.wait()
    active.start()


def kill_command(active, others):
    send([active.application()], signal.SIGKILL)
    yield


def pause(active, others):
    active.signal_all(signal.SIGSTOP)
    yield
    # The process through which `run` kills the old instance wakes last, so that only the fence in
    # the log keeps that instance from writing.
    send([active.application(), active.service.pid], signal.SIGCONT)
    time.sleep(5)
    active.signal_all(signal.SIGCONT)


def partition(active, others):
    """Drops the packets between it and the other members. HAProxy can still reach it."""
    links = [link for other in others for link in ((active, other), (other, active))]
    for source, target in links:
        source.ip(f"neighbour replace {target.address} lladdr 02:00:00:00:00:00 dev eth0")
    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        failed = pool.submit(when, "a 503", lambda: active.health() == "status 503")
        ended = pool.submit(when, "the old instance to end", lambda: not active.application())
        yield
    failed, ended = failed.result() - began, ended.result() - began
    print(
        f"{active.name} answered 503 after {failed:.1f} s, and its instance ended at {ended:.1f} s"
    )
    check(failed < 3 and ended < 15, "the limits are 3 s and 15 s")
    for source, target in links:
        source.ip(f"neighbour delete {target.address} dev eth0")


# The target for the median time until the command starts elsewhere. After `stop` and `move`, it
# counts from the end of the old instance, because the application decides how long that takes.
TARGETS = {stop: 1, move: 1, kill_run: 2, kill_command: 1, pause: 5, partition: 5}


def settle(machines):
    """Waits for one instance on the leader and two standbys. Returns its machine and theirs."""

    def settled():
        running = [machine for machine in machines if machine.application()]
        if len(running) != 1 or not running[0].metric("leader"):
            return None
        for machine in machines:
            health = "status 200" if machine in running else "status 503"
            if machine.health() != health or not machine.metric("failures_tolerated"):
                return None
        return running[0], [machine for machine in machines if machine not in running]

    return wait_for("one active machine and two standbys", settled)


def inject(fault, machines, client):
    """Returns one row of the table that `run` prints."""
    active, others = settle(machines)
    began = time.monotonic()
    with contextlib.contextmanager(fault)(active, others):
        origin = began
        if fault in (stop, move):
            origin = when("the old instance to end", lambda: not active.application())
        started = when("another instance", lambda: any(other.application() for other in others))
        client.confirm()
        served = time.monotonic()
    return started - origin, started - began, served - began


def run(count, machines, client):
    times = {fault: [] for fault in TARGETS}
    for number in range(count):
        fault = list(TARGETS)[number % len(TARGETS)]
        times[fault].append(inject(fault, machines, client))
        print(f"fault {number + 1}, {fault.__name__}: took over in {times[fault][-1][0]:.2f} s")
    print(f"{'median seconds':14}  target  takeover  fault to start  fault to write")
    for fault, samples in times.items():
        takeover, start, write = map(statistics.median, zip(*samples, strict=True))
        row = f"{fault.__name__:14}{TARGETS[fault]:8}{takeover:10.2f}{start:16.2f}{write:16.2f}"
        print(row, "MISSED" if takeover > TARGETS[fault] else "")


def check_leader_change(machines, client):
    active, others = settle(machines)
    process = active.application()
    for other in others:
        term = active.metric("term")
        active.shell(f"quorumlite transfer {DIRECTORY} {other.name}")
        client.confirm()
        settle(machines)
        check(active.metric("term") > term, "the leader has not changed")
        check(active.application() == process, "a leader change has restarted the application")
    print("Leader changes restarted nothing.")
