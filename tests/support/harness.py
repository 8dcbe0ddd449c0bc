"""Waits, ports and checks for the tests of the Python package and of the tool."""

import contextlib
import itertools
import os
import re
import socket
import subprocess
import time
from collections.abc import Callable

# A timeout that only a hang exceeds.
HANG = 60.0

RunPython = Callable[..., "subprocess.CompletedProcess[str]"]


# The start of this suite's ports. The conftest.py of another suite changes it.
first_port = 28_000
_candidates = itertools.count(os.getpid() * 61)


def find_free_port() -> int:
    """A port of loopback at which nothing listens.

    Each suite has its own range (docs/testing.md, "Ports").
    """
    for candidate in _candidates:
        port = first_port + candidate % 1_000
        with socket.socket() as s, contextlib.suppress(OSError):
            s.bind(("127.0.0.1", port))
            return port
    raise AssertionError("there is always another candidate")


def until(holds: Callable[[], object]) -> None:
    """Wait until another thread or process makes a condition true."""
    end = time.monotonic() + HANG
    while not holds():
        assert time.monotonic() < end, "it did not happen"
        time.sleep(0.005)


def check(done: subprocess.CompletedProcess[str]) -> str:
    """Assert that a script succeeded with only the node's log on stderr, and return its output."""
    errors = re.sub(r"(?m)^quorumlite (warning|error): .*\n", "", done.stderr)
    assert (done.returncode, errors) == (0, ""), f"{done.returncode}\n{errors}\n{done.stdout}"
    return done.stdout
