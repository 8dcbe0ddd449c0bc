"""Waits for the next value of a live query or feed, which may take days, without polling."""

from __future__ import annotations

import sys
from _queue import SimpleQueue  # gevent replaces the class in the module `queue`.
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from functools import partial
from typing import Any

from ._quorumlite import Operation
from ._tasks import run

_Start = Callable[[float | None], "Operation[bool]"]


class _BlockingLoop:
    """Passes callbacks to a waiting thread. Python runs signal handlers during that wait."""

    def __init__(self) -> None:
        self.callbacks: SimpleQueue[Callable[[], object]] = SimpleQueue()

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> None:
        self.callbacks.put(partial(callback, *args))


def wait_ready(start: _Start, timeout: float | None) -> bool:
    """Block until ``start(timeout)`` has a result. ``Operation.wait`` would poll for signals."""
    operation = start(timeout)
    # On Windows, Ctrl-C does not interrupt a wait for a queue.
    if operation.done or sys.platform == "win32":
        return operation.wait()
    loop, future = _BlockingLoop(), Future[bool]()
    try:
        operation.deliver(loop, future)
        loop.callbacks.get()()
    finally:
        operation.cancel()
    return future.result()


def await_ready(start: _Start, timeout: float | None) -> Awaitable[bool]:
    """Like ``wait_ready``, for a task."""
    return run(start, timeout, quick=True)
