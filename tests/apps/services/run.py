"""The steps and the checks that every application goes through. See ../README.md."""

import contextlib
import itertools
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from common import check

from .application import CLIENTS, StatusError
from .machines import FAILURES, Machine, wait_for
from .packages import find_changes

# The sizes of the uploads in bytes, which each client takes in turn.
SIZES = 100, 20_000, 200_000


class Run:
    """One application in one mode."""

    def __init__(self, application, machines, timeout):
        self.application, self.machines, self.timeout = application, machines, timeout
        self.acknowledged = [[] for _ in range(CLIENTS)]
        self.interrupted = []
        self.features = application.features()
        # The address and the content of each acknowledged upload.
        self.uploads = []
        # Each client's last acknowledged key before the kill.
        self.last_keys = set()
        self.kills = 0
        self.serving = threading.Event()
        self.stopping = False

    def wait_for(self, what, condition):
        return wait_for(what, condition, self.machines, self.timeout)

    def find_active(self):
        states = {m: m.state() for m in self.machines if m.process}
        active = [machine for machine in states if states[machine] == "active"]
        check(len(active) == 1, f"the states are {list(states.values())}")
        return active[0]

    def connect(self):
        """Waits until the application answers on the active machine, and returns that."""

        def find():
            self.application.machine = self.find_active()
            self.application.request(self.application.ready)
            return self.application.machine

        return self.wait_for("the application to start", find)

    def client(self, number):
        """Writes until it is stopped. Only a write that the kill interrupts may fail."""
        for count in itertools.count():
            kills = self.kills
            self.serving.wait()
            if self.stopping:
                return
            key = f"key{number}x{count:03}"
            try:
                item = self.application.write(number, key)
                self.acknowledged[number].append(key)
                if "uploads" in self.features:
                    data = random.Random(key).randbytes(SIZES[count % len(SIZES)] // 2)
                    data = data.hex().encode()
                    address = self.application.upload(item, f"file{number}x{count}.txt", data)
                    self.uploads.append((address, data))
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

    def kill(self, active, down):
        """Kills the active machine during the writes, and waits for the application to return.

        If there are other machines, its disk is unreachable until the stack `down` is closed.
        """
        self.serving.clear()
        self.kills += 1
        active.kill()
        started = time.monotonic()
        self.last_keys = {keys[-1] for keys in self.acknowledged}
        if len(self.machines) > 1:
            down.enter_context(active.unreachable())
        else:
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

    def is_logged_in(self):
        try:
            return self.application.is_logged_in()
        except StatusError as error:
            if error.status in (401, 403):
                return False
            raise

    def check_uploads(self):
        check(self.uploads, "no upload was acknowledged")
        for address, data in self.uploads:
            found = self.application.download(address)
            sizes = f"{len(data)} bytes were sent, and {len(found)} have returned"
            check(found == data, f"the upload {address} differs: {sizes}")

    def check_search(self):
        excused = self.last_keys if self.application.indexes_late else set()
        for key in sorted(set(itertools.chain(*self.acknowledged)) - excused):
            found = self.application.search(key)
            check(key in found, f"the search for {key} has found {found}")
        found = self.application.search(f"key{CLIENTS}x999")
        check(not found, f"the search for a word that was never written has found {found}")

    def check_login(self):
        self.application.forget_session()
        has_session = "session" in self.features
        check(not (has_session and self.is_logged_in()), "a client is logged in without a session")
        self.application.log_in()
        check(not has_session or self.is_logged_in(), "a new login has failed")

    def check_equal(self, what, summarize):
        """Waits until `summarize` returns the same set for each machine, and returns that."""

        def compare():
            first, *others = map(summarize, self.machines)
            for machine, other in zip(self.machines[1:], others, strict=True):
                check(first == other, f"n1 and {machine.name} differ in {sorted(first ^ other)}")
            return [first]

        # The application still runs, and may write in the background.
        return self.wait_for(f"equal {what}", compare)[0]

    def check_databases(self, names):
        found = {name for name, *_ in self.check_equal("databases", Machine.content)}
        check(found == names, f"a database has appeared or disappeared\n{found ^ names}")
        for machine, name in itertools.product(self.machines, names):
            result = machine.query(machine.folder / name, "PRAGMA integrity_check")
            check(result == [("ok",)], f"{name} is damaged on {machine.name}\n{result}")
            [(mode,)] = machine.query(machine.folder / name, "PRAGMA journal_mode")
            check(mode == "wal" or not machine.tool, f"{name} is not in WAL mode")

    def install(self):
        """Creates new data. In a cluster, the installer's work reaches the others as a server's."""
        first, installer = self.machines[0], self.application.installer
        self.application.create(first.folder)
        if installer and first.tool:
            for machine in self.machines:
                machine.start_installer()
            active = self.wait_for("the installer", self.find_active)
            # The standbys stop first, so that none takes over and installs again.
            for machine in sorted(self.machines, key=lambda machine: machine is active):
                machine.stop()
        elif installer:
            first.execute("sh", "-c", installer)

    def start(self):
        """Installs and starts the application with new data, and returns the active machine."""
        self.install()
        for machine in self.machines:
            machine.start()
        active = self.connect()
        self.application.set_up()
        return active

    def check_refusal(self):
        """The command must end, and the user must learn which file is affected and what to do."""

        def find_output():
            for machine in self.machines:
                status = machine.process.poll()
                output = machine.log.read_bytes()[offsets[machine] :].decode(errors="replace")
                check(status != 0, f"{machine.name} has ended without an error")
                if status or "the command has ended" in output:
                    return output
            return None

        self.install()
        # Only the server's output counts, and not the installer's.
        offsets = {m: m.log.stat().st_size if m.log.exists() else 0 for m in self.machines}
        for machine in self.machines:
            machine.start()
        output = wait_for("the command to end", find_output, [], self.timeout)
        message = f"quorumlite: .*/{re.escape(self.application.databases[0])}.*HTTP API"
        check(re.search(message, output), f"no message explains the failure\n{output[-1500:]}")
        return "refused with a message"

    def write_through_kill(self, active, down):
        """Returns the new active machine, and the seconds until the application answered there."""
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self.client, number) for number in range(CLIENTS)]
            try:
                self.write(clients)
                successor, pause = self.kill(active, down)
                if "session" in self.features:
                    check(self.is_logged_in(), "the session from before the kill is lost")
                self.write(clients)
            finally:
                self.stopping = True
                self.serving.set()
        for client in clients:
            client.result()
        return successor, pause

    def execute(self):
        """Returns a summary."""
        if self.application.refused and self.machines[0].tool:
            return self.check_refusal()
        started = time.time()
        active = self.start()
        with contextlib.ExitStack() as down:
            successor, pause = self.write_through_kill(active, down)
            keys = self.check_keys()
            if "uploads" in self.features:
                self.check_uploads()
            if "search" in self.features:
                self.check_search()
            if "login" in self.features:
                self.check_login()
            names = {name for name, *_ in successor.content()}
            check(names, "the application has no database")
            names.update(self.application.finish(keys) or ())
        if not active.process:
            active.start()
            self.wait_for(f"{active.name} to be a standby", lambda: "standby" in active.state())
        self.check_keys()
        self.check_databases(names)
        files = self.check_equal("files", Machine.files)
        for machine in self.machines:
            warned = b"for writing without Quorumlite" in machine.log.read_bytes()
            check(not warned, f"{machine.name} has warned of a writer that is not replicated")
        changed = find_changes(self.application.home, started)
        check(not changed, f"the application has written to its installation\n{changed[:10]}")
        counts = f"writes: {len(keys)}, uploads: {len(self.uploads)}, databases: {len(names)}"
        return f"{counts}, files: {len(files)}, back after {pause:.1f} s"
