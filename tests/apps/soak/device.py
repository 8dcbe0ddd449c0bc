"""A device that keeps writing while it goes offline and online, and while it is killed."""

import contextlib
import itertools
import json
import random
import signal
import threading
import time
from collections import Counter

from common import check

from .checks import DEVICE_PREFIX, KILLED, DeviceRead, Request
from .payments import new_payment, statements

# It is killed in the middle of each state, except that a restart would end a suspension.
STATES = ("cut off", "online", "suspended", "online")
OWN_WRITES = f"""
    SELECT count(*), count(DISTINCT reference) FROM shop_payment
    WHERE reference GLOB '{DEVICE_PREFIX}*' AND reference NOT IN (SELECT value FROM json_each(?))
"""


class Device:
    """Drives a replica that has `offline_writes`. It appends its writes to `requests`."""

    def __init__(self, replica, requests, longest_outage):
        self.replica = replica
        self.requests = requests
        self.reads = []
        self.accepted = Counter()
        self.interrupted = []
        self.numbers = itertools.count(1)
        self.lock = threading.Lock()
        self.state = "online"
        self.schedule = self.steps(longest_outage)

    def step(self):
        with self.lock:
            next(self.schedule)

    def steps(self, longest_outage):
        """Makes one write for each item."""
        for number, state in enumerate(itertools.cycle(STATES), 1):
            self.enter(state)
            # During a long outage, the members purge the log entries that the device lacks.
            seconds = longest_outage if number % 20 == 5 else random.uniform(4, 20)
            yield from self.write_for(seconds / 2)
            if state != "suspended":
                self.kill_during_write()
            yield from self.write_for(seconds / 2)

    def write_for(self, seconds):
        end = time.monotonic() + seconds
        while True:
            self.read(self.write())
            yield
            if time.monotonic() > end:
                return

    def enter(self, state):
        network = self.replica.network
        if self.state == "cut off":
            network.change_address()
        network.is_cut = state == "cut off"
        self.replica("node.suspend()" if state == "suspended" else "node.resume()")
        self.state = state

    def write(self):
        """Returns the database. A write may fail only because the device is killed."""
        database, start = random.choice(self.replica.databases), time.time()
        reference = f"{DEVICE_PREFIX}{next(self.numbers):09}"
        batch = statements(**new_payment(database) | {"reference": reference})
        try:
            self.replica(f"node.database({database!r}).execute_batch({batch!r})")
        except AssertionError, BrokenPipeError:
            check(self.replica.child.wait(60) == -signal.SIGKILL, "a write failed: see device.log")
            self.interrupted.append(reference)
            code = KILLED
        else:
            self.accepted[database] += 1
            code = None
        request = Request("outbox", "device", start, time.time(), reference, code, "", database)
        self.requests.append(request)
        return database

    def read(self, database, restarted=False):
        query = f"node.database({database!r}).query_one"
        arguments = f"{OWN_WRITES!r}, [{json.dumps(self.interrupted)!r}]"
        rows, distinct = self.replica(f"list({query}({arguments}))")
        confirmed, _ = self.replica(f"list({query}({arguments}, confirmed=True))")
        accepted = self.accepted[database]
        self.reads.append(
            DeviceRead(database, self.state, restarted, accepted, rows, distinct, confirmed)
        )

    def kill_during_write(self):
        """Writes without a pause until SIGKILL arrives, restarts, and reads every database."""
        child, earlier = self.replica.child, len(self.interrupted)
        threading.Timer(random.uniform(0, 0.03), child.kill).start()
        while len(self.interrupted) == earlier:
            self.write()
        child.stdout.close()
        with contextlib.suppress(BrokenPipeError):
            child.stdin.close()
        self.replica.start()
        for database in self.replica.databases:
            self.read(database, restarted=True)

    def connect(self):
        """Brings the device online until its next state, and waits for an answer of the cluster."""
        with self.lock:
            self.enter("online")
            self.replica("node.query_value('SELECT 1', consistency='linearizable')")
