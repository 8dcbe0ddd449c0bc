"""Waits for the next value of a live query or feed, which may take days, without polling."""

from __future__ import annotations

import sys
from _queue import SimpleQueue  # gevent replaces the class in the module `queue`.
from collections.abc import Callable
from typing import Any

from ._quorumlite import Operation

_Outcome = tuple[None, bool, BaseException | None]


class _Mailbox:
    """Takes the place of an event loop. Python runs signal handlers while it waits for a queue."""

    def __init__(self) -> None:
        self.outcomes: SimpleQueue[list[_Outcome]] = SimpleQueue()

    def call_soon_threadsafe(self, _resolve: Callable[..., object], /, *args: Any) -> None:
        self.outcomes.put(args[0])


def wait_ready(start: Callable[[float | None], Operation[bool]], timeout: float | None) -> bool:
    """Block until ``start(timeout)`` has a result. ``Operation.wait`` would poll for signals."""
    operation = start(timeout)
    # On Windows, Ctrl-C does not interrupt a wait for a queue.
    if operation.done or sys.platform == "win32":
        return operation.wait()
    mailbox = _Mailbox()
    try:
        operation.deliver(mailbox, None)
        [(_, is_ready, error)] = mailbox.outcomes.get()
    finally:
        operation.cancel()
    if error is not None:
        raise error
    return is_ready
