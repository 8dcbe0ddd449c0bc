"""Delays connections, as a network does. It runs in its own process and needs no privileges."""

import multiprocessing
import os
import select
import socket
import statistics
import threading
import time
from collections import deque
from contextlib import ExitStack, suppress


def family(address):
    """An address is the path of a Unix socket, or a host and a port."""
    return socket.AF_UNIX if isinstance(address, str) else socket.AF_INET


def without_buffering(connection):
    if connection.family == socket.AF_INET:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def serve(listener, target, delay):
    other, queue = {}, deque()
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([listener, *other], [], [], wait)[0]:
            if source is listener:
                near, far = listener.accept()[0], socket.socket(family(target))
                if far.connect_ex(target) != 0:
                    near.close()
                    continue
                other |= {without_buffering(near): far, without_buffering(far): near}
                continue
            try:
                data = source.recv(1 << 18)
            except OSError:
                data = b""
            destination = other[source] if data else other.pop(source)
            queue.append((time.monotonic() + delay, destination, data))
        while queue and queue[0][0] <= time.monotonic():
            _, destination, data = queue.popleft()
            with suppress(OSError):
                if data:
                    destination.sendall(data)
                else:
                    destination.shutdown(socket.SHUT_WR)


class Relay:
    """Forwards `address` to `target` with a round trip of `seconds`, until `stack` closes."""

    def __init__(self, stack, target, seconds, address=("127.0.0.1", 0)):
        with socket.create_server(address, family=family(address)) as listener:
            self.address = listener.getsockname()
            if isinstance(address, str):
                # The folder is private, but PostgreSQL's user must be able to connect.
                os.chmod(address, 0o777)
            context = multiprocessing.get_context("spawn")
            self.process = context.Process(target=serve, args=(listener, target, seconds / 2))
            self.process.start()
        stack.callback(self.process.join)
        stack.callback(self.process.kill)


def measure_round_trip(seconds):
    """Return the real round trip through a relay, which includes its own overhead."""

    def echo(listener):
        with listener.accept()[0] as connection:
            while data := connection.recv(1):
                connection.sendall(data)

    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=echo, args=(listener,), daemon=True).start()
        relay = Relay(stack, listener.getsockname(), seconds)
        connection = stack.enter_context(socket.create_connection(relay.address))
        times = []
        for _ in range(51):
            start = time.perf_counter()
            connection.sendall(b"x")
            connection.recv(1)
            times.append(time.perf_counter() - start)
    return statistics.median(times)
