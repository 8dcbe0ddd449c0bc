"""Runs Quorumlite or rqlite servers with users on loopback, for tests and benchmarks (Unix)."""

import base64
import contextlib
import json
import os
import secrets
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

USER, PASSWORD = "app", "app-password"
AUTHORIZATION = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
USERS = [
    {"username": USER, "password": PASSWORD, "perms": ["query", "execute", "status", "backup"]},
    # rqlite's nodes need the permission to join.
    {"username": "*", "password": "", "perms": ["ready", "join"]},
]

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(address, path, body=None):
    """Returns the response body of a GET, or of a POST of `body` as JSON. Raises `OSError`."""
    headers = {"Authorization": AUTHORIZATION, "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    message = urllib.request.Request(f"http://{address}{path}", data, headers)
    with OPENER.open(message, timeout=30) as response:
        return response.read()


def sql(address, statement, level="linearizable"):
    """Runs one statement and returns its rows. Raises `OSError` if it fails."""
    response = json.loads(request(address, f"/db/request?level={level}", [statement]))
    if "error" in response or "error" in response["results"][0]:
        raise OSError(f"{statement}: {response}")
    return response["results"][0].get("values", [])


def wait_for(description, condition, *arguments, seconds=60):
    """Returns the first true result of `condition(*arguments)`. An `OSError` counts as false."""
    deadline = time.monotonic() + seconds
    last_error = None
    while time.monotonic() < deadline:
        try:
            if result := condition(*arguments):
                return result
        except OSError as error:
            last_error = error
        time.sleep(0.1)
    raise TimeoutError(f"waited {seconds} s for {description}") from last_error


def free_addresses(count):
    """Uses ports below the ephemeral range, so no outgoing connection takes a stopped node's."""
    addresses = set()
    while len(addresses) < count:
        port = 20_000 + secrets.randbelow(10_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            addresses.add(f"127.0.0.1:{port}")
    return list(addresses)


class Cluster:
    """Server processes, identified by their HTTP addresses. Create one with `running`."""

    def __init__(self, system, program, size, folder):
        self.system, self.program, self.folder = system, program, folder
        addresses = free_addresses(2 * size)
        self.addresses, self.raft_addresses = addresses[:size], addresses[size:]
        self.environment = os.environ | {"QUORUMLITE_SECRET": secrets.token_hex(32)}
        self.processes = {}
        self.users = folder / "users.json"
        self.users.write_text(json.dumps(USERS))

    def start(self, address):
        index, size = self.addresses.index(address), len(self.addresses)
        name, raft = f"n{index + 1}", self.raft_addresses[index]
        peers = ",".join(self.raft_addresses)
        if self.system == "rqlite":
            flags = ["-node-id", name, "-http-addr", address, "-auth", self.users]
            flags += ["-raft-addr", raft]
            joining = ["-bootstrap-expect", str(size), "-join", peers]
        else:
            flags = ["serve", "--node-id", name, "--http", address, "--http-users", self.users]
            flags += ["--listen", raft, "--rqlite-defaults"]
            joining = ["--peers", peers]
        command = [self.program, *flags, *(joining if size > 1 else []), self.folder / name]
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)
        self.processes[address] = process

    def kill(self, address):
        process = self.processes.pop(address)
        process.kill()
        process.wait()

    def leader(self):
        """Waits until all nodes are ready and agree on the leader, and returns its address."""
        return wait_for("a ready cluster", self._agreed_leader)

    def _agreed_leader(self):
        for address, process in self.processes.items():
            if process.poll() is not None:
                raise RuntimeError(f"the node at {address} exited with {process.returncode}")
        leaders = []
        for address in self.addresses:
            request(address, "/readyz")
            nodes = json.loads(request(address, "/nodes")).values()
            voters = [n for n in nodes if n["voter"] and n["reachable"] and n.get("api_addr")]
            if len(voters) < len(self.addresses):
                raise OSError(f"{address} reports {list(nodes)}")
            leaders += [n["api_addr"].removeprefix("http://") for n in voters if n["leader"]]
        return leaders[0] if len(leaders) == len(voters) and len(set(leaders)) == 1 else None


@contextlib.contextmanager
def running(system, program, size, parent=None):
    """Yields a ready cluster of "quorumlite" or "rqlite". Prints its logs after an exception."""
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        cluster = Cluster(system, program, size, Path(folder).resolve())
        try:
            for address in cluster.addresses:
                cluster.start(address)
            cluster.leader()
            yield cluster
        except Exception:
            for log in sorted(cluster.folder.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-10:], sep="\n  ", file=sys.stderr)
            raise
        finally:
            for address in list(cluster.processes):
                cluster.kill(address)
