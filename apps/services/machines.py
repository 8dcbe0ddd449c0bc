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

from modes import HTTP, CheckError, content, free_addresses

FAILURES = CheckError, HTTPException, OSError, sqlite3.Error


class Machine:
    def __init__(self, application, folder, quorumlite):
        """`quorumlite` is that command, or None for plain SQLite."""
        self.application, self.folder, self.name = application, folder, folder.name
        self.log = folder.with_suffix(".log")
        self.process = None
        self.address, self.health = free_addresses(2)
        for path in application.databases:
            (folder / os.path.dirname(path.split("*")[0])).mkdir(parents=True, exist_ok=True)
        self.env = application.env | application.configure(folder, application.port)
        self.command = shlex.split(application.command)
        if quorumlite:
            flags = ["--instances", "one", "--health", self.health]
            flags += [f"--database={path}" for path in application.databases]
            flags += ["--before", application.before] if application.before else []
            self.command = [*quorumlite, "run", *flags, "--", *self.command]
        else:
            self.health = None
            if application.before:
                self.command = ["sh", "-c", f"{application.before} && {application.command}"]

    def join(self, machines):
        self.env |= {
            "QUORUMLITE_NODE_ID": self.name,
            "QUORUMLITE_LISTEN": self.address,
            "QUORUMLITE_PEERS": ",".join(machine.address for machine in machines),
            "QUORUMLITE_SECRET": "a secret for one test run",
        }

    def start(self):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.folder,
                env=self.env,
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
            if self.health:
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
                if name.endswith((".db", ".sqlite")):
                    yield self.folder / folder / name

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
