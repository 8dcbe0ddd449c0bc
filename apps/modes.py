"""Runs a scenario in each mode, and checks its result and its databases."""

import contextlib
import json
import os
import shutil
import signal
import socket
import sqlite3
import subprocess
import time
import urllib.request
from pathlib import Path

# Proxies in the environment cannot reach this machine's loopback address.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class CheckError(Exception):
    """A run did not meet a condition in README.md."""


def check(condition, message):
    if not condition:
        raise CheckError(message)


def kill(process):
    """Kills a process and the descendants in its process group."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def content(path):
    """The number of rows and their checksum for each table, read without Quorumlite.

    Virtual tables are represented by their shadow tables.
    """
    if not path.exists():
        return {}
    with contextlib.closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as db:
        names = db.execute(
            "SELECT name FROM sqlite_master WHERE type = 'table' AND rootpage > 0"
            " AND name NOT GLOB 'sqlite_*'"
        ).fetchall()
        hashes = {n: list(map(hash, db.execute(f'SELECT * FROM "{n}"'))) for (n,) in names}
    return {name: (len(rows), sum(rows)) for name, rows in hashes.items()}


def replica(directory):
    """The content of a node's database, which under `quorumlite run` is the application's file."""
    is_beside = (directory / "quorumlite.places").exists()
    return content(directory.with_suffix("") if is_beside else directory / "main.db")


def row_counts(tables):
    # The number of segments in an FTS5 index depends on the order of the writes.
    indexes = [name.removesuffix("_idx") for name in tables if name.endswith("_idx")]
    segments = {f"{index}_{suffix}" for index in indexes for suffix in ("data", "idx")}
    return {(name, rows) for name, (rows, _) in tables.items() if name not in segments}


class Run(contextlib.ExitStack):
    """One run of a scenario in an empty folder. Leaving the context kills its processes."""

    def __init__(self, scenario, mode, options):
        super().__init__()
        self.scenario = scenario
        self.options = options
        self.folder = scenario.home / "runs" / mode
        self.database = self.folder / "app" / scenario.database
        self.directory = Path(f"{self.database}.quorumlite")
        shutil.rmtree(self.folder, ignore_errors=True)
        (self.folder / "app").mkdir(parents=True)

    def start(self, name, command, env):
        """Starts a process whose output goes to NAME.log."""
        with open(self.folder / f"{name}.log", "a") as log:
            process = subprocess.Popen(
                command,
                cwd=self.folder / "app",
                env=self.scenario.env | env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.callback(kill, process)
        return process

    def execute(self, node, halfway=lambda: None):
        """Runs the program and returns its result. Calls `halfway` when it prints that line."""
        command, env = self.scenario.launch(self.database, node)
        process = self.start("scenario", command, env | {"SCALE": str(self.options.scale)})
        deadline = time.monotonic() + self.options.timeout
        output = ""
        with open(self.folder / "scenario.log", errors="replace") as log:
            while process.poll() is None:
                check(time.monotonic() < deadline, f"timed out after {self.options.timeout} s")
                output += log.read()
                if halfway and "halfway\n" in output:
                    halfway()
                    halfway = None
                time.sleep(0.01)
            output += log.read()
        kill(process)
        check(process.returncode == 0, f"exit status {process.returncode}\n{output[-1500:]}")
        results = [line for line in output.splitlines() if line.startswith("result ")]
        check(len(results) == 1, "the program must print one result")
        return json.loads(results[0].removeprefix("result "))

    def compare(self, result, tables, expected):
        expected_result, counts = expected
        check(result == expected_result, f"the result differs\n{result}\n{expected_result}")
        different = sorted(row_counts(tables) ^ counts)
        check(not different, f"the replica's row counts differ\n{different}")


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        servers = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [f"127.0.0.1:{server.getsockname()[1]}" for server in servers]


class Member:
    """A voter that `quorumlite serve` runs. The application can run it instead, with `env`."""

    def __init__(self, run, name, directory, join=()):
        self.run = run
        self.name = name
        self.directory = directory
        self.address, self.http = free_addresses(2)
        self.env = {
            "QUORUMLITE_NODE_ID": name,
            "QUORUMLITE_LISTEN": self.address,
            "QUORUMLITE_JOIN": ",".join(member.address for member in join),
            "QUORUMLITE_SECRET": "a secret for one test run",
            "QUORUMLITE_ROLE": "voter",
        }

    def serve(self):
        command = ["quorumlite", "serve", self.directory, "--http", self.http]
        self.process = self.run.start(self.name, command, self.env)

    def request(self, path, body=None):
        with HTTP.open(f"http://{self.http}{path}", body, timeout=60) as response:
            return response.read()

    def catch_up(self):
        deadline = time.monotonic() + self.run.options.timeout
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                self.request("/readyz?sync")
                return
            time.sleep(0.2)
        raise CheckError(f"the node {self.name} did not become ready")

    def kill_as_leader(self):
        while json.loads(self.request("/status"))["store"]["raft"]["state"] != "Leader":
            self.request("/leader", json.dumps({"id": self.name}).encode())
        kill(self.process)


def original(run):
    """Returns the result and the row counts that the other modes expect."""
    result = run.execute(None)
    counts = row_counts(content(run.database))
    check(any(rows for _, rows in counts), f"{run.scenario.database} has no rows")
    return result, counts


def single(run, expected):
    result = run.execute({})
    run.compare(result, replica(run.directory), expected)


def failover(run, expected):
    leader = Member(run, "n1", run.folder / "n1")
    follower = Member(run, "n2", run.folder / "n2", join=[leader])
    for member in leader, follower:
        member.serve()
        member.catch_up()
    application = Member(run, "n3", run.directory, join=[leader, follower])
    result = run.execute(application.env, leader.kill_as_leader)
    check(leader.process.poll() == -signal.SIGKILL, "the leader was not killed")
    at_kill = replica(leader.directory)

    application.serve()
    leader.serve()
    members = [application, follower, leader]
    for member in members:
        member.catch_up()
    for member in members:
        kill(member.process)
    first, second, third = (replica(member.directory) for member in members)
    run.compare(result, first, expected)
    check(first == second == third, "the replicas differ")
    check(at_kill not in ({}, first), "the leader was not killed in the middle of the writes")
