"""What the application scenarios, the soak test and the deployment test share."""

import contextlib
import itertools
import os
import signal
import socket
import sqlite3
import urllib.request

# Proxies in the environment cannot reach this machine's loopback address.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# docs/testing.md, "Ports"
PORTS = range(11_000, 12_000)
# The start varies between processes, in case another checkout is being tested too.
_port_numbers = itertools.count(os.getpid() * 61)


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
        # Some applications store bytes that are not UTF-8 as text.
        db.text_factory = bytes
        hashes = {n: list(map(hash, db.execute(f'SELECT * FROM "{n}"'))) for (n,) in names}
    return {name: (len(rows), sum(rows)) for name, rows in hashes.items()}


def is_free(port):
    with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
        return True
    return False


def free_addresses(count):
    """Uses ports below the ephemeral range, so no outgoing connection takes a stopped server's."""
    candidates = (PORTS[next(_port_numbers) % len(PORTS)] for _ in PORTS)
    ports = list(itertools.islice(filter(is_free, candidates), count))
    check(len(ports) == count, f"too few ports from {PORTS.start} to {PORTS.stop - 1} are free")
    return [f"127.0.0.1:{port}" for port in ports]
