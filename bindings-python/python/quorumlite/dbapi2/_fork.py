"""Prepares connections and lingering nodes for ``os.fork()``."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING
from weakref import ref

from .._errors import Error
from .._quorumlite import close_lingering

if TYPE_CHECKING:
    from ._connection import Connection

# By identity, because a subclass may be unhashable. A dict can be copied while threads change it.
_connections: dict[int, ref[Connection]] = {}


def track(connection: Connection) -> None:
    """Let a child process reconnect this connection, if that loses no state."""
    key, remove = id(connection), _connections.pop
    _connections[key] = ref(connection, lambda _: remove(key, None))


def _open_connections() -> list[Connection]:
    alive = (reference() for reference in _connections.copy().values())
    return [c for c in alive if c is not None and c._session is not None]


def _before() -> None:
    # The child cannot inspect a session: another thread may hold its locks.
    for connection in _open_connections():
        connection._idle_at_fork = False
        with suppress(Error):
            native = connection._native
            connection._idle_at_fork = not (
                native.in_transaction or native.has_temporary or connection._executor.lost
            )
    # The child of a node's owner can never own that node.
    with suppress(Error):
        close_lingering().wait()


def _in_child() -> None:
    for connection in _open_connections():
        if connection._idle_at_fork:
            connection._disconnect_inherited()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before, after_in_child=_in_child)
