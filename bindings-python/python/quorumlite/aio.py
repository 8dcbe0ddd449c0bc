"""The same API for asyncio and trio: ``await aio.open(...)`` gives an ``AsyncNode``.

**Cancelled does not mean not written.** Cancelling an ``await`` (by ``task.cancel()``,
``asyncio.timeout``, a cancel scope and the like) abandons the call; it never cuts a write in half,
and the write may still be applied. A read ends at once, here or on the leader.

``connect`` and what belongs to it has the shape of aiosqlite: see docs/python.md.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from . import _exit, _quorumlite
from ._async.lock import AsyncLock
from ._async.node import AsyncNode
from ._async.queue import AsyncQueuedWrite
from ._async.session import AsyncSession
from ._async.streams import AsyncEventStream, AsyncRowStream
from ._async.transaction import AsyncTransaction
from ._errors import Error as Error
from ._request import Request
from ._stores import Backups, Restore
from ._tasks import run
from ._types import Consistency, Path, Role

if TYPE_CHECKING:
    from ._async_connection import Connection as Connection
    from ._async_connection import Cursor as Cursor
    from ._async_connection import connect as connect
    from .dbapi2 import DatabaseError as DatabaseError
    from .dbapi2 import IntegrityError as IntegrityError
    from .dbapi2 import NotSupportedError as NotSupportedError
    from .dbapi2 import OperationalError as OperationalError
    from .dbapi2 import ProgrammingError as ProgrammingError
    from .dbapi2 import Row as Row
    from .dbapi2 import Warning as Warning  # noqa: A004
    from .dbapi2 import paramstyle as paramstyle
    from .dbapi2 import register_adapter as register_adapter
    from .dbapi2 import register_converter as register_converter
    from .dbapi2 import sqlite_version as sqlite_version
    from .dbapi2 import sqlite_version_info as sqlite_version_info
else:

    def __getattr__(name: str) -> Any:
        """Import what has the shape of aiosqlite when it is asked for: few programs do."""
        if name in ("Connection", "Cursor", "connect"):
            from . import _async_connection as module
        elif name in _OF_DBAPI2:
            from . import dbapi2 as module
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(module, name)


__all__ = [
    "AsyncEventStream",
    "AsyncLock",
    "AsyncNode",
    "AsyncQueuedWrite",
    "AsyncRowStream",
    "AsyncSession",
    "AsyncTransaction",
    "Connection",
    "Cursor",
    "connect",
    "open",
]

_OF_DBAPI2 = frozenset(
    (
        "DatabaseError",
        "IntegrityError",
        "NotSupportedError",
        "OperationalError",
        "ProgrammingError",
        "Row",
        "Warning",
        "paramstyle",
        "register_adapter",
        "register_converter",
        "sqlite_version",
        "sqlite_version_info",
    )
)


def open(
    dir: Path,
    *,
    node_id: str | None = None,
    listen: str | None = None,
    advertise: str | None = None,
    join: Sequence[str] | None = None,
    peers: Sequence[str] | None = None,
    secret: str | None = None,
    ca: Path | None = None,
    cert: Path | None = None,
    key: Path | None = None,
    insecure: bool = False,
    announce: bool = False,
    socket: bool = True,
    role: Role = "voter",
    failure_domain: str | None = None,
    voters: int | None = None,
    timeout: float | None = None,
    consistency: Consistency = "session",
    max_log_bytes: int | None = None,
    check_interval: float | None = None,
    boot: Path | None = None,
    backups: Backups | None = None,
    restore: Restore | None = None,
) -> Request[AsyncNode]:
    """Open a node; see ``quorumlite.open`` for the options and the warnings.

    ``node = await aio.open(dir)``, or ``async with aio.open(dir) as node``, which closes it again.
    """
    options = (
        dir,
        node_id,
        listen,
        advertise,
        join,
        peers,
        secret,
        ca,
        cert,
        key,
        insecure,
        announce,
        socket,
        role,
        failure_domain,
        voters,
        timeout,
        consistency,
        max_log_bytes,
        check_interval,
        boot,
        backups,
        restore,
    )

    async def opened() -> AsyncNode:
        _exit.prepare()
        return AsyncNode._of(await run(_quorumlite.open, *options), os.fspath(dir))

    return Request(opened())
