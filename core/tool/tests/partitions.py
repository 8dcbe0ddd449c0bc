"""A network between `Machine`s that can cut one of them off. It needs Linux, but not root.

Each machine advertises a TCP proxy on loopback. /proc shows which machine has made a connection.
"""

import contextlib
import os
import select
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

from machines import Machine


class Network:
    """Makes `machines`, which must not have started, the peers of one cluster."""

    def __init__(self, machines: list[Machine]) -> None:
        self._machines = machines
        self._isolated: Machine | None = None
        self._listeners = [socket.create_server(("127.0.0.1", 0)) for _ in machines]
        addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in self._listeners]
        for machine, listener, address in zip(machines, self._listeners, addresses, strict=True):
            machine.variables["QUORUMLITE_ADVERTISE"] = address
            machine.variables["QUORUMLITE_PEERS"] = ",".join(addresses)
            threading.Thread(target=self._accept, args=(listener, machine), daemon=True).start()

    @contextlib.contextmanager
    def without(self, machine: Machine) -> Iterator[None]:
        """Meanwhile, all bytes to and from `machine` are lost. They do not arrive later either."""
        self._isolated = machine
        try:
            yield
        finally:
            self._isolated = None

    def close(self) -> None:
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, target: Machine) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                threading.Thread(target=self._serve, args=(client, target), daemon=True).start()

    def _serve(self, client: socket.socket, target: Machine) -> None:
        host, port = target.address.split(":")
        with client, socket.socket() as server, contextlib.suppress(OSError):
            server.connect((host, int(port)))
            for end in client, server:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if source := self._source_of(client):
                self._forward(client, server, {source, target})

    def _forward(self, client: socket.socket, server: socket.socket, ends: set[Machine]) -> None:
        """Return when a side closes, or when the network is back after bytes were lost."""
        has_lost_bytes = False
        while True:
            readable, _, _ = select.select([client, server], [], [], 0.05)
            received = {sender: sender.recv(1 << 16) for sender in readable}
            if b"" in received.values():
                return
            if self._isolated in ends:
                has_lost_bytes |= bool(received)
            elif has_lost_bytes:
                return
            else:
                for sender, data in received.items():
                    (server if sender is client else client).sendall(data)

    def _source_of(self, client: socket.socket) -> Machine | None:
        ports = [f"{address[1]:04X}" for address in (client.getpeername(), client.getsockname())]
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        names = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        for machine in self._machines:
            if any(names.intersection(open_files(it.pid)) for it in machine.processes):
                return machine
        return None


def open_files(pid: int) -> Iterator[str]:
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            yield os.readlink(descriptor)
