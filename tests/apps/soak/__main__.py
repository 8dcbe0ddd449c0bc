"""Runs a Django and a standby application on three machines under load and faults."""

import argparse
import itertools
import json
import math
import os
import time
import traceback
from collections import Counter

from . import checks, resources
from .deployment import Deployment
from .faults import FAULTS, move_standby
from .load import Load
from .shop import DATABASES

SAMPLES = 60


def log(message):
    print(time.strftime("%H:%M:%S", time.gmtime()), message, flush=True)


def record(name, entries):
    with open(f"{name}.jsonl", "a") as file:
        file.writelines(json.dumps(entry) + "\n" for entry in entries)


class Run:
    def __init__(self, options):
        self.options = options
        self.seconds = options.minutes * 60
        self.permissions = []
        self.limits = []
        self.reported = 0
        log(f"starting with {options.rows:,} rows; the logs are in {os.getcwd()}")
        self.deployment = Deployment(options.rows, self.seconds, options.round_trip / 1000)
        self.machines = self.deployment.machines
        self.load = Load(self.deployment, options.rate)

    def allow(self, machines, clients, codes):
        names = [machine.name for machine in machines]
        self.permissions.append(checks.Permission(names, clients, codes, time.time()))

    def end_permissions(self):
        for permission in self.permissions:
            permission.end = min(permission.end, time.time())

    def report_requests(self):
        """Summarizes the requests since the last call."""
        requests = self.load.requests[self.reported :]
        self.reported += len(requests)
        record("requests", map(vars, requests))
        load = os.getloadavg()[0]
        slowest = max((request.end - request.start for request in requests), default=0)
        log(f"  {len(requests)} requests, slowest {slowest:.1f} s, load average {load:.1f}")
        failed = Counter(f"{r.machine} {r.code}" for r in requests if r.code)
        if failed:
            log("  failed: " + ", ".join(f"{name} ({n})" for name, n in sorted(failed.items())))
        for violation in itertools.islice(checks.failures(requests, self.permissions), 10):
            log(f"  NOT PERMITTED: {violation}")

    def sample(self):
        sample = resources.sample(self.deployment)
        record("resources", [{"time": time.time()} | {" ".join(k): v for k, v in sample.items()}])
        return sample

    def inject(self, name, state):
        # The leader's machine also has the active instance, and a follower's has a standby.
        move_standby(self, self.deployment.find("leader"))
        self.end_permissions()
        victim, old_limits = self.deployment.find(state), len(self.limits)
        log(f"{name}: {victim.name}, {state}")
        try:
            FAULTS[name](self, victim)
            for machine in self.machines:
                machine.wait_until_ready()
                machine.standby_tool("health", "--can-stop")
            self.end_permissions()
            self.deployment.wait_until_healthy()
            time.sleep(max(2, self.seconds / 360))
            self.sample()
        finally:
            self.report_requests()
        for limit in self.limits[old_limits:]:
            pause = limit.longest_pause(self.load.requests)
            log(f"  {limit}: longest pause {pause:.1f} s, of {limit.seconds:.1f} s")

    def inject_faults(self):
        """Runs every fault once, and then repeats them for two thirds of the time."""
        deadline = time.monotonic() + self.seconds * 2 / 3
        states = itertools.cycle(self.options.victims)
        state = next(states)
        for name in self.options.faults:
            self.inject(name, state)
        repeated = [name for name in self.options.faults if name != "migration"]
        while repeated:
            state = next(states)
            for name in repeated:
                if time.monotonic() > deadline:
                    return
                self.inject(name, state)
        time.sleep(max(0, deadline - time.monotonic()))

    def measure(self):
        """Samples resources for a third of the time, without restarts that would hide a leak."""
        log("steady load without faults")
        self.load.fill_standby_cache()
        samples = []
        for _ in range(SAMPLES):
            time.sleep(self.seconds / 3 / SAMPLES)
            samples.append(self.sample())
        trends = sorted(checks.trends(samples).items())
        for subject, group in itertools.groupby(trends, lambda trend: trend[0][0]):
            log(f"  {subject}: " + ", ".join(f"{k[1]} {a:.0f} to {b:.0f}" for k, (a, b) in group))
        return samples

    def results(self):
        """Runs the test. Yields the name of each check and its violations."""
        deployment, requests, rows = self.deployment, self.load.requests, self.options.rows
        self.inject_faults()
        under_load = time.time()
        samples = self.measure()
        self.load.stop()
        self.report_requests()
        yield "requests failed only where permitted", checks.failures(requests, self.permissions)
        yield "memory, descriptors, threads and disk overhead are flat", checks.flat(samples)
        yield "the other machines served in time", checks.pauses(requests, self.limits)

        deployment.wait_until_healthy()
        copies = {name: deployment.copies(name) for name in DATABASES}
        mirror = deployment.receiver.mirror
        yield "the webhook's receiver matches", checks.webhook(copies["main"][0], mirror)
        system = self.machines[0].directory / resources.SYSTEM_DATABASE
        yield "the system database is small", checks.system_database(system, requests)

        def exactly_once(name, path, until=math.inf):
            own = [request for request in requests if request.database == name]
            return checks.exactly_once(path, own, rows if name == "main" else 0, until)

        for name, (first, *others) in copies.items():
            yield f"{name}: no write was lost or doubled", exactly_once(name, first)
            yield f"{name}: the nodes and the replica match", checks.same_content(first, *others)
            files = [machine.directory / deployment.files[name] for machine in self.machines]
            yield f"{name}: the live files match", checks.same_content(first, *files)

        before_mistake = time.time()
        time.sleep(1)
        for name in DATABASES:
            deployment.execute(name, "DELETE FROM shop_payment WHERE amount")
        deployment.wait_until_healthy()
        for name, path in deployment.restore("before-mistake", before_mistake).items():
            yield f"{name}: a restore undoes a DELETE", checks.same_content(copies[name][0], path)
        for name, path in deployment.restore("under-load", under_load).items():
            yield f"{name}: a restore under load is exact", exactly_once(name, path, under_load)

        files = [machine.standby_file for machine in self.machines]
        yield "standby: no write was lost or doubled", exactly_once("standby", files[0])
        yield "standby: the live files match", checks.same_content(*files)
        yield "standby: it has moved", checks.moved(r for r in requests if r.database == "standby")


def main():
    parser = argparse.ArgumentParser(
        "soak", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add, states = parser.add_argument, ["leader", "follower"]
    add("--minutes", type=float, default=60, help="extended until each fault has run once")
    add("--rows", type=int, default=1_000_000, help="the initial size of the migrated table")
    add("--rate", type=float, default=40, help="requests per second, from all clients together")
    add("--round-trip", type=float, default=2, help="milliseconds between two machines")
    add("--faults", nargs="*", choices=FAULTS, default=list(FAULTS), help="in this order")
    add("--victims", nargs="+", choices=states, default=states, help="one for each round, in turn")
    passed = True
    for name, violations in Run(parser.parse_args()).results():
        violations = list(violations)
        log(f"FAILED {len(violations)} times: {name}" if violations else f"ok: {name}")
        for violation in violations[:10]:
            log(f"  {violation}")
        passed = passed and not violations
    return passed


if __name__ == "__main__":
    try:
        status = 0 if main() else 1
    except (Exception, KeyboardInterrupt):
        traceback.print_exc()
        status = 1
    # Clients may still be waiting. The kernel ends all other processes of this PID namespace.
    os._exit(status)
