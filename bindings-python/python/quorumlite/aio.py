"""The API for asyncio and trio: ``await aio.open(...)`` returns an ``AsyncNode``.

Cancellation (``task.cancel()``, ``asyncio.timeout``, a cancel scope) stops a read immediately. For
a write it only stops the wait, so the write **may still be applied**.

``connect`` and its classes follow aiosqlite's API: see docs/python.md.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from . import _exit, _quorumlite
from ._async.feed import AsyncFeed
from ._async.lock import AsyncLock
from ._async.node import AsyncNode
from ._async.outbox import AsyncOutbox
from ._async.queue import AsyncQueuedWrite
from ._async.session import AsyncSession
from ._async.streams import AsyncEventStream, AsyncRowStream, AsyncWatch
from ._async.transaction import AsyncTransaction
from ._errors import Error as Error
from ._generated import Options, expand_options
from ._request import Request
from ._tasks import run
from ._types import Path

if TYPE_CHECKING:
    from typing_extensions import Unpack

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
        """Import the aiosqlite-style API lazily, because few programs use it."""
        if name in ("Connection", "Cursor", "connect"):
            from . import _async_connection as module
        elif name in _DBAPI2_NAMES:
            from . import dbapi2 as module
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(module, name)


__all__ = [
    "AsyncEventStream",
    "AsyncFeed",
    "AsyncLock",
    "AsyncNode",
    "AsyncOutbox",
    "AsyncQueuedWrite",
    "AsyncRowStream",
    "AsyncSession",
    "AsyncTransaction",
    "AsyncWatch",
    "Connection",
    "Cursor",
    "connect",
    "open",
]

_DBAPI2_NAMES = frozenset(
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


@expand_options
def open(dir: Path, **options: Unpack[Options]) -> Request[AsyncNode]:
    """Open a node; see ``quorumlite.open`` for details and errors.

    Await the result, or use ``async with``, which closes the node at the end of the block.

    Examples:
        >>> async with quorumlite.aio.open("data/app") as standalone:
        ...     rows = await standalone.query("SELECT 1 + 1")
        >>> rows[0][0]
        2
    """

    async def opened() -> AsyncNode:
        _exit.prepare()
        return AsyncNode._of(await run(_quorumlite.open, {"dir": dir, **options}), os.fspath(dir))

    return Request(opened())
