"""Tracks the transactions that enclose a call, so that a write does not wait for one of them."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
lazy import threading

from ._quorumlite import NativeNode, NativeTransaction

# A context is inherited by new tasks and by some threads. Nobody may be waiting for those, so each
# transaction is recorded together with the task or thread that has entered it.
_OPEN: ContextVar[tuple[tuple[object, NativeTransaction], ...]] = ContextVar("open", default=())


def _caller() -> object:
    """Return the current task, or else the current thread."""
    for library in ("trio.lowlevel", "asyncio"):
        try:
            if library in sys.modules and (task := sys.modules[library].current_task()):
                return task
        except RuntimeError, KeyError, AttributeError:
            # The library is not running, or is midway through its import.
            continue
    return threading.current_thread()


def enter(transaction: NativeTransaction) -> None:
    """Record that the caller's further calls are inside ``transaction``."""
    _OPEN.set((*_OPEN.get(), (_caller(), transaction)))


def leave(transaction: NativeTransaction) -> None:
    """Undo ``enter``. A framework may call this in another context."""
    _OPEN.set(tuple(entry for entry in _OPEN.get() if entry[1] is not transaction))


@contextmanager
def enclosing(transaction: NativeTransaction) -> Iterator[None]:
    """Call ``enter`` and ``leave`` around a block."""
    enter(transaction)
    try:
        yield
    finally:
        leave(transaction)


def check_write(database: NativeNode) -> None:
    """Raise ``CONFIG_DEADLOCK`` if a write to ``database`` would wait for the caller itself."""
    for owner, transaction in _OPEN.get():
        if owner is _caller():
            database.check_write_within(transaction)
