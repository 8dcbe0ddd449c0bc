"""Applications under `quorumlite run` that execute the code which a test sends them."""

import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import HANG, find_free_port
from machines import TOOL, eventually

AGENT = """
import ast, json, os, shutil, sqlite3, sys, threading

def connect(name="app.db", **options):
    options = {"isolation_level": None, "check_same_thread": False, "timeout": 60} | options
    return sqlite3.connect("data/" + name, **options)

def sql(text, name="app.db"):
    db = connect(name)
    try:
        return [row for part in text.split(";") for row in db.execute(part)]
    finally:
        db.close()

print(flush=True)
for line in sys.stdin:
    *statements, last = ast.parse(json.loads(line)).body
    if not isinstance(last, ast.Expr):
        statements, last = [*statements, last], ast.parse("None").body[0]
    try:
        exec(compile(ast.Module(statements, []), "test", "exec"))
        reply = {"value": eval(compile(ast.Expression(last.value), "test", "eval"))}
    except Exception as error:
        reply = {"error": repr(error), "code": getattr(error, "sqlite_errorcode", None)}
    print(json.dumps(reply, default=repr), flush=True)
"""


class RemoteError(Exception):
    """The code has raised an exception. `code` is SQLite's extended result code."""

    def __init__(self, error: str, code: int | None) -> None:
        super().__init__(error)
        self.code = code


class Site:
    """One machine, whose databases are in the folder `data`."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.data = folder, folder / "data"
        self.data.mkdir(parents=True, exist_ok=True)
        self.node = self.data / ".quorumlite"
        self.variables = {"XDG_CACHE_HOME": str(folder / "cache")}
        self.flags = ["--database", "data/"]
        self.command = [sys.executable, "-c", AGENT]
        # A command that starts `run`, for example with other limits.
        self.launcher: list[str] = []
        self.process: subprocess.Popen[str] | None = None

    def spawn(self) -> None:
        """Start the application without waiting for it."""
        with open(self.folder / "errors", "a") as errors:
            self.process = subprocess.Popen(
                [*self.launcher, *TOOL, "run", *self.flags, "--", *self.command],
                cwd=self.folder,
                env=os.environ | self.variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                start_new_session=True,
            )

    def wait(self) -> Site:
        assert self._line() == "\n", self.errors()
        return self

    def start(self) -> Site:
        self.spawn()
        return self.wait()

    def send(self, code: str) -> None:
        assert self.process
        print(json.dumps(textwrap.dedent(code)), file=self.process.stdin, flush=True)

    def receive(self) -> Any:
        reply = json.loads(self._line() or "null")
        assert reply, self.errors()
        if "error" in reply:
            raise RemoteError(**reply)
        return reply["value"]

    def run(self, code: str) -> Any:
        """Execute `code` in the application, and return the value of its last line."""
        self.send(code)
        return self.receive()

    def sql(self, text: str, name: str = "app.db") -> Any:
        """Run statements on a new connection, and return all their rows."""
        return self.run(f"sql({text!r}, {name!r})")

    def plain(self, text: str, name: str = "app.db") -> list[list[Any]]:
        """Run a statement with a SQLite that does not have the VFS."""
        uri = f"{(self.data / name).as_uri()}?mode=rw"
        db = sqlite3.connect(uri, timeout=0, isolation_level=None, uri=True)
        with contextlib.closing(db):
            return [list(row) for row in db.execute(text)]

    def until_plain(self, text: str, rows: list[list[Any]], name: str = "app.db") -> None:
        def has_rows() -> bool:
            with contextlib.suppress(sqlite3.DatabaseError):
                return self.plain(text, name) == rows
            return False

        eventually(has_rows)

    def tool(self, *arguments: object) -> str:
        done = subprocess.run(
            [*TOOL, *map(str, arguments)],
            cwd=self.folder,
            capture_output=True,
            text=True,
            timeout=HANG,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def status(self) -> Any:
        return json.loads(self.tool("status", "--json", self.node))

    def errors(self) -> str:
        return (self.folder / "errors").read_text()

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Signal `run`, or with SIGKILL all processes, and wait for its end."""
        if process := self.process:
            self.process = None
            with contextlib.suppress(ProcessLookupError):
                (os.killpg if number == signal.SIGKILL else os.kill)(process.pid, number)
            process.communicate(timeout=HANG)

    def signal(self, number: int) -> None:
        """Signal all processes."""
        assert self.process
        os.killpg(self.process.pid, number)

    def kill(self) -> None:
        self.stop(signal.SIGKILL)

    def _line(self) -> str:
        assert self.process
        assert self.process.stdout
        return self.process.stdout.readline()


def standalone(folder: Path) -> Iterator[Site]:
    """A fixture for a site that has not started."""
    site = Site(folder)
    yield site
    site.kill()


def cluster(folder: Path, **variables: str) -> Iterator[list[Site]]:
    """A fixture for three sites that have not started, each of which runs the application."""
    sites = [Site(folder / name) for name in ("n1", "n2", "n3")]
    addresses = [f"127.0.0.1:{find_free_port()}" for _ in sites]
    for site, address in zip(sites, addresses, strict=True):
        site.flags += ["--instances", "all"]
        own = {"NODE_ID": site.folder.name, "LISTEN": address, "PEERS": ",".join(addresses)}
        site.variables |= {f"QUORUMLITE_{name}": value for name, value in (own | variables).items()}
    yield sites
    for site in sites:
        site.kill()


def start(sites: list[Site]) -> list[Site]:
    for site in sites:
        site.spawn()
    return [site.wait() for site in sites]


def flip_bit(path: Path, offset: int, bit: int = 0) -> None:
    """Damage a file as a disk does, without changing its modification time."""
    before = path.stat()
    with open(path, "r+b") as file:
        file.seek(offset)
        (byte,) = file.read(1)
        file.seek(offset)
        file.write(bytes([byte ^ 1 << bit]))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
