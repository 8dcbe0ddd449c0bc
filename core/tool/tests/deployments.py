"""Three machines under `run --instances one`, and what an operator can see of their files."""

import contextlib
import itertools
import json
import os
import re
import select
import shlex
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import HANG, find_free_port
from machines import TOOL, eventually
from sites import Site

TABLE = "CREATE TABLE IF NOT EXISTS t(v, padding)"
ROWS = "SELECT v FROM t ORDER BY rowid"
PING = "ping "
QUESTION = "waits until you choose"

# The functions that the tests call in the application.
PRELUDE = f"""
import contextlib

connections = globals().get("connections", {{}})

def open_in(mode, name="app.db"):
    db = connect(name)
    db.execute("PRAGMA journal_mode = " + mode).fetchall()
    return db

def insert(db, values, padding=0):
    with db:
        db.execute("BEGIN IMMEDIATE")
        db.execute({TABLE!r})
        db.executemany("INSERT INTO t VALUES (?, randomblob(?))", [(v, padding) for v in values])

def write(values, name="app.db", padding=0):
    with contextlib.closing(connect(name)) as db:
        insert(db, values, padding)

def read(name="app.db", access="rw"):
    with contextlib.closing(sqlite3.connect(f"file:data/{{name}}?mode={{access}}", uri=True)) as db:
        return [v for (v,) in db.execute({ROWS!r})]
"""


def until_equal(observe: Callable[[], object], expected: object, subject: object = "") -> None:
    """Like `eventually`, but a failure shows the last value."""
    deadline = time.monotonic() + HANG
    while (found := observe()) != expected:
        assert time.monotonic() < deadline, f"{subject}: expected {expected}, found {found}"
        time.sleep(0.02)


def write_plain(path: Path, values: Iterable[int], padding: int = 0) -> Path:
    """Commit rows with a SQLite that does not have the VFS. A missing file is created."""
    with contextlib.closing(sqlite3.connect(path, timeout=0)) as db, db:
        db.execute(TABLE)
        db.executemany("INSERT INTO t VALUES (?, randomblob(?))", [(v, padding) for v in values])
    return path


def writing_command(values: list[int], name: str = "app.db", *options: str) -> list[str]:
    """A program that commits rows. The Python option `-I` keeps `run`'s hook out of it."""
    program = f"import sqlite3\n{PRELUDE}\ninsert(sqlite3.connect('data/{name}'), {values})"
    return [sys.executable, *options, "-c", program]


def rows_in(path: Path) -> list[int] | str:
    """The rows of a file and its WAL, or "missing", or a description of its damage.

    It reads a copy, because a reader would take locks and create files that the node can notice.
    """
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, "copy")
        with contextlib.suppress(FileNotFoundError):
            shutil.copyfile(f"{path}-wal", f"{copy}-wal")
        try:
            shutil.copyfile(path, copy)
            with contextlib.closing(sqlite3.connect(copy)) as db:
                db.execute("PRAGMA synchronous = OFF")
                (verdict,) = db.execute("PRAGMA integrity_check(1)").fetchone()
                return [v for (v,) in db.execute(ROWS)] if verdict == "ok" else verdict
        except FileNotFoundError:
            return "missing"
        except sqlite3.DatabaseError as error:
            return str(error)


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def remove_journals(path: Path) -> None:
    for suffix in ("-wal", "-shm"):
        Path(f"{path}{suffix}").unlink(missing_ok=True)


@dataclass
class LoadCommand:
    """A `quorumlite load --replace` that a machine has suggested."""

    member: Member
    arguments: list[str]

    @classmethod
    def parse(cls, member: Member, line: str) -> LoadCommand:
        command = re.search(r"quorumlite (load --replace .* --database .*)", line)
        assert command, line
        return cls(member, shlex.split(command[1]))

    @property
    def file(self) -> Path:
        return self.member.folder / self.arguments[3]

    @property
    def database(self) -> str:
        return self.arguments[5]

    def run(self) -> None:
        self.member.tool(*self.arguments)


class Member(Site):
    """A machine whose application may start and end many times under one `run`."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.name = folder.name
        self.unread = b""
        (folder / "errors").touch()

    def __repr__(self) -> str:
        return self.name

    def spawn(self) -> None:
        self.unread = b""
        super().spawn()

    def wait(self) -> Member:
        return find_active([self])

    def write(self, values: Iterable[int], name: str = "app.db", padding: int = 0) -> None:
        """Commit rows in the application, on a new connection."""
        self.run(f"write({list(values)}, {name!r}, {padding})")

    def read(self, name: str = "app.db", access: str = "rw") -> Any:
        """The rows that the application sees. This creates no file."""
        return self.run(f"read({name!r}, {access!r})")

    def replace_file(self, values: Iterable[int], name: str = "app.db") -> None:
        """Rename another program's database onto `name`."""
        write_plain(self.folder / "incoming", values).replace(self.data / name)

    def until_file(self, rows: list[int] | str, name: str = "app.db") -> None:
        until_equal(lambda: rows_in(self.data / name), rows, f"{name} on {self}")

    def kept(self, name: str = "app.db") -> list[Path]:
        path = self.data / name
        return sorted(path.parent.glob(f"{path.name}.kept-*.quorumlite"))

    def until_kept(self, rows: list[int], name: str = "app.db") -> Path:
        """Wait for a file with these rows that was set aside."""
        return eventually(lambda: [path for path in self.kept(name) if rows_in(path) == rows])[0]

    def lines(self, text: str) -> list[str]:
        """The complete lines of `run`'s log that contain `text`."""
        return [line for line in self.errors().split("\n")[:-1] if text in line]

    def until_line(self, text: str) -> str:
        return eventually(lambda: self.lines(text))[-1]

    def undo_commands(self, skip: int = 0) -> list[LoadCommand]:
        return [LoadCommand.parse(self, line) for line in self.lines("To undo that, run: ")[skip:]]

    def call(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Run the tool, which may fail."""
        return subprocess.run(
            [*TOOL, *map(str, arguments)],
            cwd=self.folder,
            env=os.environ | {"XDG_CACHE_HOME": self.variables["XDG_CACHE_HOME"]},
            capture_output=True,
            text=True,
            timeout=HANG,
            check=False,
        )

    def is_healthy(self) -> bool:
        return self.call("health", self.node).returncode == 0

    def load(self, file: Path, name: str = "app.db") -> None:
        self.tool("load", "--replace", self.node, file, "--database", name)

    def databases(self) -> set[str]:
        """The replicated names other than `main`, which always exists."""
        listed = json.loads(self.tool("databases", "--json", self.node))
        return set(listed) - {"main"}

    def poll_line(self, timeout: float) -> str | None:
        """The application's next line, if one arrives within `timeout` seconds."""
        assert self.process
        assert self.process.stdout
        while b"\n" not in self.unread:
            if not select.select([self.process.stdout], [], [], timeout)[0]:
                return None
            received = os.read(self.process.stdout.fileno(), 1 << 16)
            assert received, f"run has ended on {self}"
            self.unread += received
        line, self.unread = self.unread.split(b"\n", 1)
        return line.decode()

    def _line(self) -> str:
        while True:
            line = self.poll_line(HANG)
            assert line is not None, f"the application on {self} does not answer"
            assert line, f"the application on {self} was restarted"
            if not line.startswith(f'{{"value": "{PING}'):
                return line


_pings = itertools.count()


def find_active(members: list[Member]) -> Member:
    """Wait until the application answers on one of `members`.

    Successive instances share the pipes of `run`, so only the answer to a new question counts.
    """
    ping = json.dumps(f"{PING}{next(_pings)}")
    attempts = itertools.count()

    def answering() -> Member | None:
        # An instance can read the question and then end.
        if next(attempts) % 100 == 0:
            for member in members:
                member.send(ping)
        for member in members:
            while (line := member.poll_line(0)) is not None:
                if ping in line:
                    return member
        return None

    active = eventually(answering)
    active.run(PRELUDE)
    return active


class Deployment:
    """Three members that have not started. Once they have, `active` runs the application."""

    active: Member
    # Whether `start` chooses the cluster's data if a machine asks about its files.
    rejects_files = False

    def __init__(self, folder: Path) -> None:
        self.members = [Member(folder / name) for name in ("n1", "n2", "n3")]
        addresses = [f"127.0.0.1:{find_free_port()}" for _ in self.members]
        for member, address in zip(self.members, addresses, strict=True):
            member.variables |= {
                "QUORUMLITE_NODE_ID": member.name,
                "QUORUMLITE_LISTEN": address,
                "QUORUMLITE_PEERS": ",".join(addresses),
            }
        self.configure("--database", "data/")

    def configure(self, *flags: str, instances: str = "one") -> None:
        for member in self.members:
            member.flags = [*flags, "--instances", instances]

    def use_single_file(self, *flags: str) -> None:
        """Replicate only data/app.db, whose database is then named `main`."""
        self.configure("--database", "data/app.db", *flags)
        for member in self.members:
            member.node = member.data / "app.db.quorumlite"

    def back_up_to(self, folder: Path) -> None:
        for member in self.members:
            member.variables["QUORUMLITE_BACKUPS"] = str(folder)

    @property
    def running(self) -> list[Member]:
        return [member for member in self.members if member.process]

    @property
    def standbys(self) -> list[Member]:
        return [member for member in self.running if member is not self.active]

    def spawn(self) -> None:
        for member in self.members:
            if not member.process:
                member.spawn()

    def start(self) -> Member:
        """Start the stopped members, wait until all have a role, and return the active one."""
        offsets = {member: len(member.errors()) for member in self.members if not member.process}
        self.spawn()
        role = re.compile("standby: the command runs on|active: ")

        def has_role(member: Member) -> bool:
            log = member.errors()[offsets[member] :]
            if self.rejects_files and QUESTION in log:
                member.call("reject", member.node)
            return bool(role.search(log))

        # One machine may wait for the answer on a later one, so all are asked each time.
        eventually(lambda: sum(map(has_role, offsets)) == len(offsets))
        return self.find_active()

    def start_with(self, rows: list[int], name: str = "app.db") -> Member:
        self.start().write(rows, name)
        self.until_files(rows, name)
        return self.active

    def find_active(self) -> Member:
        self.active = find_active(self.running)
        return self.active

    def move_to(self, member: Member) -> Member:
        member.tool("move", member.node, member.name)
        self.active = member.wait()
        return member

    def stop(self) -> None:
        for member in [*self.standbys, self.active]:
            member.stop()

    def until_files(self, rows: list[int] | str, name: str = "app.db") -> None:
        for member in self.running:
            member.until_file(rows, name)

    def check_usable(self, rows: list[int], name: str = "app.db") -> None:
        """The application sees exactly `rows`, and one more commit reaches every machine."""
        assert self.active.read(name) == rows
        self.active.write([-1], name)
        self.until_files([*rows, -1], name)

    def lines(self, text: str) -> list[str]:
        return [line for member in self.members for line in member.lines(text)]

    def until_logged(self, text: str) -> None:
        for member in self.running:
            member.until_line(text)


@contextlib.contextmanager
def cleaning_up(members: list[Member]) -> Iterator[None]:
    """Kill the members at the end, and print the ends of their logs for the report of a failure."""
    try:
        yield
    finally:
        for member in members:
            member.kill()
        for member in members:
            print(f"--- {member}", *member.lines("")[-30:], sep="\n")
