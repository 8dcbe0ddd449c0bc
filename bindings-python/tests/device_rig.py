"""Nodes in processes and network namespaces of their own, for tests and benchmarks on Linux.

A relay between two TUN devices delays, drops and counts IP packets, so the kernel needs no netem.
Run programs that use this under ``unshare --map-root-user --net``.
"""

import atexit
import contextlib
import ctypes
import fcntl
import itertools
import json
import os
import random
import select
import struct
import subprocess
import sys
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import quorumlite

SERVERS = "10.8.0.1"
SECRET = "the secret of a cluster in a test"

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN_NO_PI = 0x1001
TCP, SYN, ACK = 6, 0x02, 0x10

_networks = itertools.count(1)
_ports = itertools.count(7001)


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def open_tun(name: str, mtu: int) -> int:
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN_NO_PI))
    ip("link set lo up", f"link set {name} up mtu {mtu}")
    return tun


class Network:
    """A device's network namespace and its link to the servers. ``round_trip`` is in seconds."""

    def __init__(
        self, round_trip: float = 0, loss: float = 0, incoming: bool = False, mtu: int = 1500
    ) -> None:
        self.round_trip, self.loss, self.incoming = round_trip, loss, incoming
        self.is_cut = False
        self.packets = self.bytes = self.lost = self.blocked = 0
        self._number, self._hosts = next(_networks), itertools.count(1)
        # A namespace belongs to a thread, whose child processes inherit it.
        self.thread = ThreadPoolExecutor(1)
        assert self.thread.submit(ctypes.CDLL(None).unshare, CLONE_NEWNET).result() == 0
        self._inside = self.thread.submit(open_tun, "uplink", mtu).result()
        self._outside = open_tun(f"device{self._number}", mtu)
        ip(f"route add 10.9.{self._number}.0/24 dev device{self._number}")
        self.change_address()
        threading.Thread(target=self._relay, daemon=True).start()

    def change_address(self) -> None:
        """Replace the device's address. Its connections go silent, as when it leaves a Wi-Fi."""
        self.address = f"10.9.{self._number}.{next(self._hosts)}"
        commands = ["address flush", f"address add {self.address}", "route replace default"]
        self.thread.submit(ip, *(f"{command} dev uplink" for command in commands)).result()

    def _passes(self, packet: bytes, target: int) -> bool:
        if packet[0] >> 4 != 4 or packet[9] != TCP:
            return False
        self.packets += 1
        self.bytes += len(packet)
        flags = packet[(packet[0] & 15) * 4 + 13]
        if flags & (SYN | ACK) == SYN and target == self._inside and not self.incoming:
            self.blocked += 1
            return False
        if random.random() < self.loss:
            self.lost += 1
            return False
        return not self.is_cut

    def _relay(self) -> None:
        other = {self._inside: self._outside, self._outside: self._inside}
        queue: deque[tuple[float, int, bytes]] = deque()
        while True:
            wait = max(0, queue[0][0] - time.monotonic()) if queue else None
            for source in select.select(other, [], [], wait)[0]:
                packet = os.read(source, 65536)
                if self._passes(packet, other[source]):
                    queue.append((time.monotonic() + self.round_trip / 2, other[source], packet))
            while queue and queue[0][0] <= time.monotonic():
                os.write(*queue.popleft()[1:])


class Process:
    """A process that has ``node`` open. Calling it evaluates an expression there."""

    def __init__(self, directory: Path, network: Network | None = None, **options: Any) -> None:
        self.network = network
        self.options = {"node_id": directory.name, "max_log_bytes": 1 << 20, **options}
        self.command = [sys.executable, __file__, str(directory), json.dumps(self.options)]
        atexit.register(self.kill)
        self.start()

    def start(self) -> None:
        def spawn() -> subprocess.Popen[str]:
            pipe = subprocess.PIPE
            return subprocess.Popen(self.command, stdin=pipe, stdout=pipe, text=True)

        self.child = self.network.thread.submit(spawn).result() if self.network else spawn()
        self("None")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def __call__(self, expression: str) -> Any:
        assert self.child.stdout
        print(expression, file=self.child.stdin, flush=True)
        reply = self.child.stdout.readline()
        assert reply, f"{self.options['node_id']} failed in {expression}"
        return json.loads(reply)

    def until(self, expression: str, timeout: float = 120) -> None:
        end = time.monotonic() + timeout
        while not self(expression):
            assert time.monotonic() < end, f"{expression}: {self('node.status()')}"
            time.sleep(0.1)


def free_address() -> str:
    return f"{SERVERS}:{next(_ports)}"


def start_cluster(home: Path, **options: Any) -> list[Process]:
    """Start three voters with the table ``t(v)``. The first one leads."""
    ip("link set lo up", f"address replace {SERVERS} dev lo")
    servers: list[Process] = []
    for name in "abc":
        own: dict[str, Any] = {"listen": free_address(), "join": addresses(servers)}
        servers.append(Process(home / name, secret=SECRET, **own, **options))
    servers[0]("node.execute('CREATE TABLE t(v)')")
    return servers


def addresses(servers: list[Process]) -> list[str]:
    return [server.options["listen"] for server in servers]


def serve() -> None:
    quorumlite.start_logging("warning")
    node = quorumlite.open(sys.argv[1], timeout=120, **json.loads(sys.argv[2]))
    with contextlib.closing(node):
        for line in sys.stdin:
            result = eval(line, {"node": node, "os": os, "time": time})
            print(json.dumps(result, default=repr), flush=True)


if __name__ == "__main__":
    serve()
