"""Runs a Django and a standby application on three machines under load and faults."""

import argparse
import functools
import itertools
import json
import math
import os
import resource
import time
import traceback
from collections import Counter, defaultdict

from . import checks, resources, tenants
from .deployment import Deployment
from .faults import FAULTS, move_standby
from .load import Load
from .shop import DATABASES

SAMPLES = 60
# The default of `ulimit -n` on most Linux systems.
DESCRIPTORS = 1024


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
        log(f"starting with {options.rows:,} rows and {options.tenants:,} tenants")
        log(f"the logs are in {os.getcwd()}")
        round_trip = options.round_trip / 1000
        self.deployment = Deployment(options.rows, options.tenants, self.seconds, round_trip)
        self.machines = self.deployment.machines
        self.load = Load(self.deployment, options.rate, self.seconds)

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
        self.load.check_clients()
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
        self.load.fill_connection_caches()
        samples = []
        for number in range(SAMPLES):
            time.sleep(self.seconds / 3 / SAMPLES)
            # Each quarter that `checks.trends` compares begins without large uploads in the cache.
            if number in (SAMPLES // 4, SAMPLES - SAMPLES // 4):
                self.load.fill_standby_cache()
            samples.append(self.sample())
        trends = sorted(trend for trend in checks.trends(samples).items() if any(trend[1]))
        for subject, group in itertools.groupby(trends, lambda trend: trend[0][0]):
            log(f"  {subject}: " + ", ".join(f"{k[1]} {a:.0f} to {b:.0f}" for k, (a, b) in group))
        return samples

    def results(self):
        """Runs the test. Yields the name of each check and its violations."""
        requests = self.load.requests
        self.inject_faults()
        under_load = time.time()
        samples = self.measure()
        self.load.stop()
        self.report_requests()
        yield "requests failed only where permitted", checks.failures(requests, self.permissions)
        yield "memory, descriptors, threads and disk overhead are flat", checks.flat(samples)
        yield "the other machines served in time", checks.pauses(requests, self.limits)
        busy = [*DATABASES, *self.deployment.tenants.busy]
        yield "the busy databases were written", checks.written(requests, busy)
        yield from self.standby_results()
        yield from self.django_results(under_load)

    def standby_results(self):
        requests = [request for request in self.load.requests if request.database == "standby"]
        files = [machine.standby_file for machine in self.machines]
        yield "standby: no write was lost or doubled", checks.exactly_once(files[0], requests, 0)
        yield "standby: the live files match", checks.same_content(*files)
        yield "standby: it has moved", checks.moved(requests)
        inventories = self.deployment.inventories()
        name = f"standby: each row had its file at all {len(inventories)} starts"
        yield name, checks.takeovers(inventories, requests)
        for machine in self.machines:
            name = f"standby: each row has its file on {machine.name}"
            yield name, checks.final_files(machine.standby_file, machine.uploads)

    def django_results(self, under_load):
        deployment, requests = self.deployment, defaultdict(list)
        for request in self.load.requests:
            requests[request.database].append(request)
        for replica in deployment.replica, deployment.device:
            yield f"no write of the {replica.name} was rejected", replica.rejected_writes()
        deployment.wait_until_healthy()
        deployment.device.wait_for_writes(deployment.find("leader"))
        for machine in self.machines:
            machine.wait_until_ready()
        copies = {name: deployment.copies(name) for name in deployment.databases}
        final = {name: paths[0] for name, paths in copies.items()}

        def exactly_once(name, path, until=math.inf):
            old_rows = self.options.rows if name == "main" else 0
            return checks.exactly_once(path, requests[name], old_rows, until)

        def all_match(name, paths):
            return checks.same_content(*paths, *deployment.live_files(name))

        every = f"{len(final):,} databases"
        yield f"{every}: no write was lost or doubled", checks.in_each(final, exactly_once)
        yield f"{every}: the copies and the live files match", checks.in_each(copies, all_match)
        reads = self.load.device.reads
        record("device-reads", map(vars, reads))
        yield f"the device saw its writes in {len(reads):,} reads", checks.device_reads(reads)
        for name in deployment.device.databases:
            yield f"{name}: the device's writes are in order", checks.device_order(final[name])
        mirror = deployment.receiver.mirror
        yield "the webhook's receiver matches", checks.webhook(final["main"], mirror)
        system = self.machines[0].directory / resources.SYSTEM_DATABASE
        yield "the system database is small", checks.system_database(system, self.load.requests)

        def as_before(name, path):
            return checks.same_content(final[name], path)

        before_mistake = time.time()
        time.sleep(1)
        for name in *DATABASES, *deployment.tenants.written:
            deployment.execute(name, "DELETE FROM shop_payment WHERE amount")
        deployment.wait_until_healthy()
        restored = deployment.restore("before-mistake", before_mistake)
        yield f"{every}: a restore undoes a DELETE", checks.in_each(restored, as_before)
        restored = deployment.restore("under-load", under_load)
        exact = checks.in_each(restored, functools.partial(exactly_once, until=under_load))
        yield f"{every}: a restore under load is exact", exact


def main():
    parser = argparse.ArgumentParser(
        "soak", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    add, states = parser.add_argument, ["leader", "follower"]
    add("--minutes", type=float, default=60, help="extended until each fault has run once")
    add("--rows", type=int, default=1_000_000, help="the initial size of the migrated table")
    add("--tenants", type=int, default=1000, help=f"databases, at least {tenants.MINIMUM}")
    add("--rate", type=float, default=48, help="requests per second, from all clients together")
    add("--round-trip", type=float, default=2, help="milliseconds between two machines")
    add("--faults", nargs="*", choices=FAULTS, default=list(FAULTS), help="in this order")
    add("--victims", nargs="+", choices=states, default=states, help="one for each round, in turn")
    options = parser.parse_args()
    if options.tenants < tenants.MINIMUM:
        parser.error(f"--tenants must be at least {tenants.MINIMUM}")
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, hard_limit))
    passed = True
    for name, violations in Run(options).results():
        violations = list(violations)
        log(f"FAILED {len(violations)} times: {name}" if violations else f"ok: {name}")
        for violation in violations[:10]:
            log(f"  {violation}")
        passed = passed and not violations
    return passed


if __name__ == "__main__":
    try:
        status = 0 if main() else 1
    except Exception, KeyboardInterrupt:
        traceback.print_exc()
        status = 1
    # Clients may still be waiting. The kernel ends all other processes of this PID namespace.
    os._exit(status)
