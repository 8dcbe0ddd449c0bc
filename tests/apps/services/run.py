"""The steps and the checks that every application goes through. See ../README.md."""

import itertools
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from common import check

from .application import CLIENTS
from .machines import FAILURES, wait_for


class Run:
    """One application in one mode."""

    def __init__(self, application, machines, timeout):
        self.application, self.machines, self.timeout = application, machines, timeout
        self.acknowledged = [[] for _ in range(CLIENTS)]
        self.interrupted = []
        self.kills = 0
        self.serving = threading.Event()
        self.stopping = False

    def wait_for(self, what, condition):
        return wait_for(what, condition, self.machines, self.timeout)

    def connect(self):
        """Waits until the application answers on the active machine, and returns that."""

        def find():
            states = {m: m.state() for m in self.machines if m.process}
            active = [machine for machine in states if states[machine] == "active"]
            check(len(active) == 1, f"the states are {list(states.values())}")
            self.application.request(self.application.ready)
            self.application.machine = active[0]
            return active[0]

        return self.wait_for("the application to start", find)

    def client(self, number):
        """Writes until it is stopped. Only a write that the kill interrupts may fail."""
        for count in itertools.count():
            kills = self.kills
            self.serving.wait()
            if self.stopping:
                return
            key = f"key{number}x{count}"
            try:
                self.application.write(number, key)
                self.acknowledged[number].append(key)
            except FAILURES:
                if kills == self.kills:
                    raise
                self.interrupted.append(key)

    def write(self, clients):
        """Returns when each client has made its writes. The clients then continue."""
        goals = [len(keys) + self.application.writes for keys in self.acknowledged]

        def is_done():
            pairs = zip(self.acknowledged, goals, strict=True)
            return any(c.done() for c in clients) or all(len(k) >= goal for k, goal in pairs)

        self.serving.set()
        self.wait_for("the writes", is_done)
        for client in clients:
            if client.done():
                client.result()

    def kill(self, active):
        """Kills the active machine during the writes, and waits for the application to return."""
        others = [machine for machine in self.machines if machine is not active]
        active.share_files(others)
        self.serving.clear()
        self.kills += 1
        active.kill()
        started = time.monotonic()
        active.share_files(others)
        if not others:
            active.start()
        return self.connect(), time.monotonic() - started

    def check_keys(self):
        stored = self.application.read()
        acknowledged = set(itertools.chain(*self.acknowledged))
        lost = sorted(acknowledged - set(stored))
        check(not lost, f"{len(lost)} acknowledged writes are lost\n{lost}")
        unknown = set(stored) - acknowledged - set(self.interrupted)
        check(not unknown, f"some keys were never written\n{unknown}")
        check(len(stored) == len(set(stored)), "a key is stored twice")
        return stored

    def check_databases(self, names):
        def compare():
            first, *others = (machine.content() for machine in self.machines)
            for machine, other in zip(self.machines[1:], others, strict=True):
                check(first == other, f"n1 and {machine.name} differ in {sorted(first ^ other)}")
            return first

        # The application still runs, and may write in the background.
        found = {name for name, *_ in self.wait_for("equal databases", compare)}
        check(found == names, f"a database has appeared or disappeared\n{found ^ names}")
        for machine, name in itertools.product(self.machines, names):
            result = machine.query(machine.folder / name, "PRAGMA integrity_check")
            check(result == [("ok",)], f"{name} is damaged on {machine.name}\n{result}")
            [(mode,)] = machine.query(machine.folder / name, "PRAGMA journal_mode")
            check(mode == "wal" or not machine.tool, f"{name} is not in WAL mode")

    def start(self):
        """Installs and starts the application with new data, and returns the active machine."""
        self.application.create(self.machines[0].folder)
        for machine in self.machines:
            machine.start()
        active = self.connect()
        self.application.set_up()
        return active

    def check_refusal(self):
        """The command must end, and the user must learn which file is affected and what to do."""

        def find_output():
            for machine in self.machines:
                status, output = machine.process.poll(), machine.log.read_text(errors="replace")
                check(status != 0, f"{machine.name} has ended without an error")
                if status or "the command has ended" in output:
                    return output
            return None

        for machine in self.machines:
            machine.start()
        output = wait_for("the command to end", find_output, [], self.timeout)
        message = f"quorumlite: .*/{re.escape(self.application.databases[0])}.*HTTP API"
        check(re.search(message, output), f"no message explains the failure\n{output[-1500:]}")
        return "refused with a message"

    def execute(self):
        """Returns a summary."""
        if self.application.refused and self.machines[0].tool:
            return self.check_refusal()
        active = self.start()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self.client, number) for number in range(CLIENTS)]
            try:
                self.write(clients)
                successor, pause = self.kill(active)
                self.write(clients)
            finally:
                self.stopping = True
                self.serving.set()
        for client in clients:
            client.result()
        keys = self.check_keys()
        names = {name for name, *_ in successor.content()}
        check(names, "the application has no database")
        self.application.finish(keys)
        if not active.process:
            active.start()
            self.wait_for(f"{active.name} to be a standby", lambda: "standby" in active.state())
        self.check_keys()
        self.check_databases(names)
        for machine in self.machines:
            warned = b"for writing without Quorumlite" in machine.log.read_bytes()
            check(not warned, f"{machine.name} has warned of a writer that is not replicated")
        return f"writes: {len(keys)}, databases: {len(names)}, back after {pause:.1f} s"
