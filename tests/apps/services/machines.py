"""A folder and addresses that stand for a machine, and the processes that run there."""

import contextlib
import os
import shlex
import shutil
import signal
import sqlite3
import subprocess
import time
from http.client import HTTPException

from common import HTTP, CheckError, check, content, free_addresses
from transactions.relay import Relay

FAILURES = CheckError, HTTPException, OSError, sqlite3.Error
# Seconds for a packet from one machine to another and back.
ROUND_TRIP = 0.002


class Machine:
    def __init__(self, application, folder, tool):
        """`tool` is the path of `quorumlite`, or None for plain SQLite."""
        self.application, self.folder, self.tool = application, folder, tool
        self.name, self.log = folder.name, folder.with_suffix(".log")
        self.process, self.cluster = None, {}
        self.address, self.health = free_addresses(2)
        for path in application.databases:
            (folder / os.path.dirname(path.split("*")[0])).mkdir(parents=True, exist_ok=True)
        self.env = application.env | application.configure(folder, application.port)

        steps = [application.before] if application.before else []
        if application.installer:
            once = f"test -e ../installed || {{ {application.installer} && touch ../installed; }}"
            steps.insert(0, f"({once})")
        if tool:
            flags = ["--instances", "one", "--health", self.health]
            flags += ["--before", " && ".join(steps)] if steps else []
            self.command = self.replicated(flags, shlex.split(application.command))
        else:
            # A program that calls Quorumlite itself leaves that call out.
            self.env["PLAIN_SQLITE"] = "1"
            self.command = ["sh", "-c", " && ".join([*steps, f"exec {application.command}"])]

    def replicated(self, flags, command):
        databases = [f"--database={path}" for path in self.application.databases]
        return [self.tool, "run", *databases, *flags, "--", *command]

    def execute(self, *command, **options):
        """Runs an administrator's command beside the server, and returns its output."""
        done = subprocess.run(
            self.replicated(["--once"], command) if self.tool else command,
            cwd=self.folder,
            env=self.env,
            capture_output=True,
            text=True,
            timeout=120,
            **options,
        )
        check(done.returncode == 0, f"{command[0]} failed\n{(done.stdout + done.stderr)[-1500:]}")
        return done.stdout

    def start(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.folder,
                env=self.env | self.cluster,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def kill(self):
        """Sends SIGKILL to the process and all its descendants, whatever their process groups."""
        if not self.process:
            return
        table = subprocess.check_output(["ps", "-A", "-o", "pid=", "-o", "ppid="], text=True)
        parents = dict(map(int, line.split()) for line in table.splitlines())
        tree = [self.process.pid] if self.process.poll() is None else []
        for parent in tree:
            tree += [pid for pid in parents if parents[pid] == parent]
        # Stopping them first keeps one from reacting to the end of another.
        for number in signal.SIGSTOP, signal.SIGKILL:
            for pid in *tree, -self.process.pid:
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.kill(pid, number)
        self.process.wait()
        self.process = None

    def state(self):
        """`active`, or the reason that the health route gives."""
        try:
            if self.tool:
                HTTP.open(f"http://{self.health}/active", timeout=5).close()
        except OSError as error:
            return error.read().decode().strip() if hasattr(error, "read") else str(error)
        return "active"

    def share_files(self, others):
        """Stands for a shared folder. Some applications keep such files beside their databases."""
        for pattern in self.application.shared:
            for path in filter(os.path.isfile, self.folder.glob(pattern)):
                for other in others:
                    copy = other.folder / path.relative_to(self.folder)
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(path, copy)

    def databases(self):
        """All SQLite files outside the node's directory, whether `--database` names them or not."""
        for folder, folders, names in os.walk(self.folder):
            folders[:] = [name for name in folders if not name.endswith(".quorumlite")]
            for name in names:
                path = self.folder / folder / name
                if ".quorumlite" not in name and is_database(path):
                    yield path

    def query(self, path, sql):
        with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as db:
            return db.execute(sql).fetchall()

    def content(self):
        """The schema and a checksum of each table of each database, read with plain SQLite."""
        found = set()
        for path in self.databases():
            name = str(path.relative_to(self.folder))
            schema = self.query(path, "SELECT * FROM sqlite_master")
            if schema:
                found.add((name, "sqlite_master", len(schema), hash(tuple(schema))))
            found |= {(name, table, *summary) for table, summary in content(path).items()}
        return found


def is_database(path):
    with contextlib.suppress(FileNotFoundError):
        if path.is_file():
            with open(path, "rb") as file:
                return file.read(16) == b"SQLite format 3\0"
    return False


@contextlib.contextmanager
def create_machines(application, folder, tool, count):
    """Yields machines with empty folders that have not started yet, and kills them at the end."""
    shutil.rmtree(folder, ignore_errors=True)
    with contextlib.ExitStack() as stack:
        machines = [Machine(application, folder / f"n{n + 1}", tool) for n in range(count)]
        if count > 1:
            targets = [("127.0.0.1", int(machine.address.split(":")[1])) for machine in machines]
            peers = [f"127.0.0.1:{Relay(stack, t, ROUND_TRIP).address[1]}" for t in targets]
            for machine, peer in zip(machines, peers, strict=True):
                machine.cluster = {
                    "QUORUMLITE_NODE_ID": machine.name,
                    "QUORUMLITE_LISTEN": machine.address,
                    "QUORUMLITE_ADVERTISE": peer,
                    "QUORUMLITE_PEERS": ",".join(peers),
                    "QUORUMLITE_SECRET": "a secret for one test run",
                }
        for machine in machines:
            stack.callback(machine.kill)
        yield machines


def wait_for(what, condition, machines, timeout):
    """Returns the first true result of `condition`. Fails at once if a machine's process ends."""
    deadline, result = time.monotonic() + timeout, None
    while time.monotonic() < deadline:
        for machine in machines:
            if machine.process and (status := machine.process.poll()) is not None:
                output = machine.log.read_text(errors="replace")[-1500:]
                raise CheckError(f"{machine.name} ended with status {status}\n{output}")
        try:
            if result := condition():
                return result
        except FAILURES as error:
            result = error
        time.sleep(0.2)
    raise CheckError(f"waited {timeout} s for {what}\n{result}")
