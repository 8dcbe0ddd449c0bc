"""Runs examples/python/tenants.py on three servers with few descriptors, and kills the leader."""

import http.client
import itertools
import json
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest
from conftest import HANG, until
from skips import needs, skip_without

if sys.platform != "linux":
    skip_without("Linux's /proc")

EXAMPLES = Path(__file__).resolve().parents[2] / "examples" / "python"
DESCRIPTORS = 1024


class Server:
    """A uvicorn process with its own directory."""

    def __init__(self, directory: Path, port: int, listen: str, peers: list[str]) -> None:
        self.port = port
        self.directory = directory
        self.peer_ports = {int(peer.split(":")[1]) for peer in peers}
        self.log = directory.with_name(f"{port}.log")
        self.environment = os.environ | {
            "DB_DIR": str(directory),
            "DB_LISTEN": listen,
            "DB_PEERS": ",".join(peers),
            "DB_SECRET": "a secret that only the tests share",
        }
        self.peak = self.peak_without_sockets = 0
        self.start()

    def start(self) -> None:
        limited = ["sh", "-c", f'ulimit -n {DESCRIPTORS} && exec "$@"', "sh"]
        uvicorn = [sys.executable, "-m", "uvicorn", "--app-dir", EXAMPLES, "--no-access-log"]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*limited, *uvicorn, "--port", str(self.port), "tenants:app"],
                env=self.environment,
                stdout=log,
                stderr=log,
            )

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def send(self, method: str, path: str, body: object = None, key: str = "") -> tuple[int, Any]:
        headers = {"Content-Type": "application/json", "Idempotency-Key": key}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=HANG)) as client:
            client.request(method, path, None if body is None else json.dumps(body), headers)
            answer = client.getresponse()
            assert answer.status != 500, self.log.read_text()
            return answer.status, json.load(answer)

    def status(self) -> dict[str, Any]:
        """The server's status, which is empty until it listens."""
        assert self.process.poll() is None, self.log.read_text()
        with suppress(ConnectionError):
            return dict(self.send("GET", "/status")[1])
        return {}

    def list_descriptors(self) -> set[tuple[str, str]]:
        """The number and the target of each descriptor, which are read one after the other."""
        descriptors = set()
        with suppress(OSError):  # The process has been killed.
            folder = f"/proc/{self.process.pid}/fd"
            for number in os.listdir(folder):
                with suppress(FileNotFoundError):  # It has been closed.
                    descriptors.add((number, os.readlink(f"{folder}/{number}")))
        return descriptors

    def count_descriptors(self) -> None:
        """Update the library's peak: its files, its connections to peers, and all event queues."""
        # One list can have files that were never open together, but those in two lists were.
        targets = [target for _, target in self.list_descriptors() & self.list_descriptors()]
        count = sum(target.startswith((str(self.directory), "anon_inode:")) for target in targets)
        # The table of all sockets is slow to read, so read it only when the rest is at a peak.
        if count > self.peak_without_sockets:
            self.peak_without_sockets = count
            for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
                fields = line.split()
                if any(int(address[-4:], 16) in self.peer_ports for address in fields[1:3]):
                    count += f"socket:[{fields[9]}]" in targets
            self.peak = max(self.peak, count)


@pytest.fixture
def servers(tmp_path: Path, free_port: Callable[[], int]) -> Iterator[list[Server]]:
    """A cluster that tolerates a failure, and whose descriptors are counted in the background."""
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    servers = [Server(tmp_path / f"n{n}", free_port(), peers[n], peers) for n in range(3)]
    running = True

    def watch() -> None:
        while running:
            for server in servers:
                server.count_descriptors()
            time.sleep(0.05)

    with ThreadPoolExecutor(1) as watcher:
        watching = watcher.submit(watch)
        try:
            until(lambda: min(s.status().get("failures_tolerated", 0) for s in servers) == 1)
            yield servers
        finally:
            running = False
            for server in servers:
                server.kill()
    watching.result()


@needs("fastapi")
@pytest.mark.parametrize("count", [60, pytest.param(1000, marks=pytest.mark.slow)])
def test_tenants_survive_the_loss_of_the_leader(servers: list[Server], count: int) -> None:
    tenants = [f"/tenants/{UUID(int=n)}" for n in range(count)]
    acknowledged: dict[str, dict[str, Any]] = {tenant: {} for tenant in tenants}
    failures: list[str] = []
    killed: list[Server] = []
    is_killed = threading.Event()
    begun = itertools.count(1)
    written = itertools.count(1)

    def ask(through: list[Server], first: int, *request: Any) -> tuple[int, Any]:
        """Send a request as a client should: after a failure, again to the next server."""
        end = time.monotonic() + 5 * HANG
        while True:
            try:
                status, answer = through[first % len(through)].send(*request)
                if status != 503:
                    return status, answer
                failures.append(answer["detail"])
            except (ConnectionError, http.client.HTTPException) as error:
                failures.append(type(error).__name__)
            assert time.monotonic() < end, Counter(failures)
            first += 1
            time.sleep(0.05)

    def sign_up(n: int) -> None:
        status, answer = ask(servers, n, "PUT", tenants[n])
        assert status in (200, 201), answer

    def kill_leader() -> bool:
        for server in servers:
            if server.status()["state"] == "leader":
                server.kill()
                killed.append(server)
                is_killed.set()
                return True
        return False

    def write(job: tuple[int, int]) -> None:
        # All tenants use the same keys, but different amounts.
        n, turn = job
        # Fast servers could otherwise finish all writes while the test looks for the leader.
        if next(begun) > 2 * count:
            assert is_killed.wait(HANG)
        key, body = f"key-{turn % 4}", {"amount": n + 1}
        status, entry = ask(servers, n + turn, "POST", f"{tenants[n]}/entries", body, key)
        assert (status, entry.get("amount")) == (201, n + 1), entry
        assert acknowledged[tenants[n]].setdefault(key, entry) == entry
        if next(written) == count:
            until(kill_leader)

    def check(job: tuple[int, Server]) -> None:
        n, server = job
        entries = sorted(acknowledged[tenants[n]].values(), key=lambda entry: entry["id"])
        assert [entry["balance"] for entry in entries] == [(n + 1) * i for i in (1, 2, 3, 4)]
        assert ask([server], 0, "GET", f"{tenants[n]}/entries") == (200, entries)

    def run(work: Callable[[Any], None], jobs: Any) -> None:
        began = time.monotonic()
        with ThreadPoolExecutor(min(count, 200)) as clients:
            list(clients.map(work, jobs))
        print(f"{work.__name__}: {time.monotonic() - began:.1f} s")

    run(sign_up, range(count))
    # Each tenant gets three writes at once, one through each server. The leader dies after a third.
    run(write, itertools.product(range(count), (0, 1, 2)))
    assert failures, "no client has noticed the kill"
    killed[0].start()
    until(killed[0].status)
    # A new write, and the first one again through another server.
    run(write, itertools.product(range(count), (3, 4)))
    run(check, itertools.product(range(count), servers))

    entries = f"{tenants[0]}/entries"
    assert ask(servers, 0, "PUT", tenants[0])[0] == 200
    assert ask(servers, 0, "GET", f"/tenants/{UUID(int=count)}/entries")[0] == 404
    assert ask(servers, 0, "POST", entries, {"amount": -5}, "too-much")[0] == 409
    assert ask(servers, 0, "POST", entries, {"amount": 2}, "key-0")[0] == 422
    assert ask(servers, 0, "POST", entries, {"amount": 1})[0] == 422

    print("descriptors:", [server.peak for server in servers], "retries:", Counter(failures))
    for server in servers:
        # The lower bound shows that the samples have seen the load.
        assert DESCRIPTORS // 4 < server.peak <= DESCRIPTORS // 2
        assert "Traceback" not in server.log.read_text()


@needs("fastapi")
def test_a_server_that_starts_during_an_outage_serves_after_it(servers: list[Server]) -> None:
    tenant = f"/tenants/{UUID(int=0)}"
    first, second, _ = servers
    until(lambda: first.send("PUT", tenant)[0] in (200, 201))
    for server in servers:
        server.kill()

    first.start()
    until(first.status)
    assert first.send("GET", f"{tenant}/entries")[0] == 503

    second.start()
    until(lambda: first.send("GET", f"{tenant}/entries") == (200, []))
