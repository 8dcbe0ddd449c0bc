"""Folders and addresses that stand for a machine, and the processes that run there."""

import contextlib
import fnmatch
import hashlib
import os
import re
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
    def __init__(self, application, disk, tool):
        """`disk` is the folder for all its files. `tool` is the path of `quorumlite`, or None."""
        self.application, self.disk, self.tool = application, disk, tool
        self.name, self.log, self.folder = disk.name, disk.with_suffix(".log"), disk / "app"
        self.process, self.cluster = None, {}
        self.launcher = application.launcher(self.folder)
        self.address, self.health = free_addresses(2)
        for path in application.databases:
            parent = os.path.dirname(path.split("*")[0])
            (self.folder / parent).mkdir(parents=True, exist_ok=True)
        (disk / "home").mkdir()
        (disk / "tmp").mkdir()
        (disk / "tmp").chmod(0o1777)
        self.env = {k: v for k, v in application.env.items() if not k.startswith("XDG_")}
        self.env |= {"HOME": str(disk / "home"), "TMPDIR": str(disk / "tmp")}
        self.env |= application.configure(self.folder, application.port)
        if tool:
            self.env["PATH"] = f"{tool.parent}:{self.env['PATH']}"
        else:
            # A program that calls Quorumlite itself leaves that call out.
            self.env["PLAIN_SQLITE"] = "1"

    def replicated(self, flags, command):
        return [self.tool, "run", *self.application.run_options(), *flags, "--", *command]

    def execute(self, *command, **options):
        """Runs an administrator's command beside the server, and returns its output."""
        done = subprocess.run(
            [*self.launcher, *(self.replicated(["--once"], command) if self.tool else command)],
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
        """Starts the server. Under Quorumlite, that is the command line in the table."""
        application = self.application
        if self.tool:
            line = f"exec {application.command_line('--health', self.health)}"
        else:
            line = f"{application.before or 'true'} && exec {application.command}"
        self.spawn(["sh", "-c", line])

    def start_installer(self):
        """The active machine runs the installer, and then waits in place of the server."""
        flags = ["--instances", "one", "--health", self.health]
        flags += ["--before", self.application.installer]
        self.spawn(self.replicated(flags, ["sleep", "infinity"]))

    def spawn(self, command):
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                [*self.launcher, *command],
                cwd=self.folder,
                env=self.env | self.cluster,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def stop(self):
        self.process.terminate()
        self.process.wait(60)
        self.process = None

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

    @contextlib.contextmanager
    def unreachable(self):
        """Moves the disk away, so that no path that the application has stored leads to it."""
        away = self.disk.rename(self.disk.with_suffix(".down"))
        try:
            yield
        finally:
            away.rename(self.disk)

    def walk(self, top, exclude=()):
        """Yields the files below `top`, except Quorumlite's own and those that `exclude` names."""

        def is_wanted(path):
            names = path.name, str(path.relative_to(self.folder))
            patterns = "*.quorumlite", *exclude
            return not any(fnmatch.filter(names, pattern) for pattern in patterns)

        for folder, folders, names in os.walk(self.folder / top):
            folders[:] = [name for name in folders if is_wanted(self.folder / folder / name)]
            yield from filter(is_wanted, (self.folder / folder / name for name in names))

    def databases(self):
        """All SQLite files outside the node's directory, whether `--database` names them or not."""
        return filter(is_database, self.walk("."))

    def files(self):
        """The name, mode, owner and checksum of each ordinary file that `--files` covers."""
        found = set()
        for top in self.application.files:
            for path in self.walk(top, self.application.exclude):
                database = path.with_name(re.sub("-(wal|shm|journal)$", "", path.name))
                if path.is_file() and not is_database(database):
                    name, status = str(path.relative_to(self.folder)), path.stat()
                    checksum = hashlib.sha256(path.read_bytes()).hexdigest()[:12]
                    found.add((name, oct(status.st_mode), status.st_uid, status.st_gid, checksum))
        return found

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
        stack.enter_context(application.other_servers(folder))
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
