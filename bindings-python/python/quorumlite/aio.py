"""The API for asyncio and trio: ``await aio.open(...)`` returns an ``AsyncNode``.

Cancellation (``task.cancel()``, ``asyncio.timeout``, a cancel scope) stops a read immediately. For
a write it only stops the wait, so the write **may still be applied**.

``connect`` returns a connection of aiosqlite, whose other names are here too: see
docs/reference/python.md.
"""

from __future__ import annotations

import os
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Unpack

from . import _exit, _quorumlite
from ._async.database import AsyncDatabase
from ._async.feed import AsyncFeed
from ._async.lock import AsyncLock
from ._async.node import AsyncNode
from ._async.outbox import AsyncOutbox
from ._async.queue import AsyncQueuedWrite
from ._async.session import AsyncSession
from ._async.streams import AsyncEventStream, AsyncRowStream, AsyncWatch
from ._async.transaction import AsyncTransaction
from ._generated import expand_options
from ._options import Options
from ._request import Request
from ._tasks import run
from ._types import Path

if TYPE_CHECKING:
    from aiosqlite import Connection as Connection
    from aiosqlite import Cursor as Cursor
    from aiosqlite import DatabaseError as DatabaseError
    from aiosqlite import Error as Error
    from aiosqlite import IntegrityError as IntegrityError
    from aiosqlite import NotSupportedError as NotSupportedError
    from aiosqlite import OperationalError as OperationalError
    from aiosqlite import ProgrammingError as ProgrammingError
    from aiosqlite import Row as Row

    from ._driver import Source
else:

    def __getattr__(name: str) -> Any:
        """Import aiosqlite lazily, because it is optional."""
        with suppress(ImportError):
            if not name.startswith("_") or name == "__version__":
                return getattr(import_module("aiosqlite"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = [
    "AsyncDatabase",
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
    "connect",
    "open",
]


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


def connect(database: Source, *, iter_chunk_size: int = 64, **options: Any) -> Connection:
    """Return an ``aiosqlite.Connection``: ``await`` it, or use it with ``async with``.

    Args:
        database: As for ``dbapi2.connect``.
        iter_chunk_size: The number of rows that ``async for`` fetches at a time.
        options: The other arguments of ``dbapi2.connect``.

    Raises:
        ImportError: The package aiosqlite is not installed.
    """
    from . import _aiosqlite, dbapi2

    return _aiosqlite.Connection(partial(dbapi2.connect, database, **options), iter_chunk_size)
