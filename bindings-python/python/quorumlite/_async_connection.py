"""``aio.connect``: ``quorumlite.dbapi2`` for asyncio and trio, with aiosqlite's API."""

from __future__ import annotations

import os
import re
import warnings
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from . import dbapi2
from ._errors import ProgrammingError
from ._quorumlite import first_keyword
from ._request import Request
from ._tasks import run
from ._worker import Call, Worker
from .dbapi2._database import NODES

if TYPE_CHECKING:
    from typing_extensions import Self

    from .dbapi2._database import Database
    from .dbapi2._statement import ManyParameters, Parameters

_T = TypeVar("_T")

_WRITES = re.compile(r"\b(?:INSERT|UPDATE|DELETE|REPLACE)\b", re.IGNORECASE)
_LOCKING = ("BEGIN", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH", "CREATE", "ALTER", "DROP")


class ConnectionClosedError(ProgrammingError, ValueError):
    """The connection is closed, or was not opened yet."""


def _closed(message: str) -> ConnectionClosedError:
    return ConnectionClosedError(message, kind="Closed", code="CLOSED")


class Cursor:
    """``dbapi2.Cursor`` with coroutines, for ``async for`` too."""

    def __init__(self, connection: Connection, cursor: dbapi2.Cursor) -> None:
        self.iter_chunk_size = connection._iter_chunk_size
        """The number of rows that ``async for`` fetches at a time."""
        self._conn = connection
        self._cursor = cursor

    async def execute(self, sql: str, parameters: Parameters | None = None) -> Self:
        """Run one statement; see ``dbapi2.Cursor.execute``."""
        await self._conn._call(lambda: self._cursor.execute(sql, _or_empty(parameters)), sql)
        return self

    async def executemany(self, sql: str, parameters: ManyParameters) -> Self:
        """Run a statement once for each item; see ``dbapi2.Cursor.executemany``."""
        await self._conn._call(lambda: self._cursor.executemany(sql, parameters), sql)
        return self

    async def executescript(self, sql_script: str) -> Self:
        """Run many statements; see ``dbapi2.Cursor.executescript``."""
        await self._conn._call(lambda: self._cursor.executescript(sql_script))
        return self

    async def fetchone(self) -> Any:
        """Return the next row, or ``None`` after the last one."""
        return await self._conn._call(self._cursor.fetchone)

    async def fetchmany(self, size: int | None = None) -> list[Any]:
        """Return the next ``size`` rows, or ``arraysize``; fewer at the end."""
        return await self._conn._call(lambda: self._cursor.fetchmany(size))

    async def fetchall(self) -> list[Any]:
        """Return the remaining rows."""
        return await self._conn._call(self._cursor.fetchall)

    async def close(self) -> None:
        """Discard the remaining rows."""
        await self._conn._call(self._cursor.close)

    async def __aiter__(self) -> AsyncIterator[Any]:
        while rows := await self.fetchmany(self.iter_chunk_size):
            for row in rows:
                yield row

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    @property
    def rowcount(self) -> int:
        """The rows that the statement changed; -1 for all but INSERT, UPDATE, DELETE, REPLACE."""
        return self._cursor.rowcount

    @property
    def lastrowid(self) -> int | None:
        """The rowid of the last row that the connection had inserted."""
        return self._cursor.lastrowid

    @property
    def description(self) -> tuple[tuple[Any, ...], ...] | None:
        """A 7-tuple per column with only the name set, or ``None`` if there is no result set."""
        return self._cursor.description

    @property
    def connection(self) -> dbapi2.Connection:
        """The underlying connection, for callbacks. Its calls block the event loop."""
        return self._cursor.connection

    @property
    def arraysize(self) -> int:
        """The default number of rows for ``fetchmany``."""
        return self._cursor.arraysize

    @arraysize.setter
    def arraysize(self, size: int) -> None:
        self._cursor.arraysize = size

    @property
    def row_factory(self) -> Callable[[Any, tuple[Any, ...]], Any] | None:
        """Makes a row of a ``dbapi2.Cursor`` and a tuple, such as ``Row``."""
        return self._cursor.row_factory

    @row_factory.setter
    def row_factory(self, factory: Callable[[Any, tuple[Any, ...]], Any] | None) -> None:
        self._cursor.row_factory = factory


class Connection:
    """An asynchronous ``dbapi2.Connection``, created by ``connect``.

    A dedicated thread runs its calls in order, from any task or event loop. Cancellation stops a
    read outside a transaction, and a statement that may be waiting for the write lock. It never
    discards a transaction's earlier writes; use ``interrupt`` to stop any statement.
    """

    _connection: dbapi2.Connection | None = None

    def __init__(
        self, connector: Callable[[], dbapi2.Connection], iter_chunk_size: int = 64
    ) -> None:
        self._connector = connector
        self._iter_chunk_size = iter_chunk_size
        self._tx = Worker()

    def __await__(self) -> Generator[Any, Any, Self]:
        return self._connect().__await__()

    async def __aenter__(self) -> Self:
        return await self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()

    def __del__(self) -> None:
        connection = self._connection
        if connection is None or self._tx.is_forked:
            return
        warnings.warn(
            f"{self!r} was deleted before being closed; await close() or use it in an async with "
            "statement",
            ResourceWarning,
            stacklevel=2,
            source=self,
        )
        self._tx.end(connection.close)

    @property
    def _running(self) -> bool:
        return not self._tx.has_ended

    @property
    def _conn(self) -> dbapi2.Connection:
        if self._connection is None:
            raise _closed("no active connection")
        return self._connection

    async def _connect(self) -> Self:
        if self._connection is None:
            try:
                await run(self._start, self._open, None)
            except BaseException:
                # A cancelled caller must not leak the connection.
                self.stop()
                raise
        return self

    # Both run on the worker thread. The second may be queued while the first is running.

    def _open(self) -> None:
        if self._connection is None:
            self._connection = self._connector()

    def _close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _start(self, function: Callable[[], _T], interrupt: Callable[[], None] | None) -> Call[_T]:
        call = self._tx.call(function, interrupt)
        if call is None:
            raise _closed("Connection closed")
        return call

    async def _call(self, function: Callable[[], _T], sql: str | None = None) -> _T:
        """Call ``function`` on the worker. If it only runs ``sql``, cancellation may stop it."""
        if self._connection is None:
            raise _closed("Connection closed" if self._tx.has_ended else "no active connection")
        if self._tx.is_forked:
            # The worker has stopped. This raises the reason.
            _ = self._connection._native.in_transaction
        interrupt = None
        if sql is not None and _only_reads(sql):
            interrupt = self._end_read
        elif (
            sql is not None
            and first_keyword(sql) in _LOCKING
            and not self._conn._executor.has_writes()
        ):
            interrupt = self._end_first_write
        return await run(self._start, function, interrupt)

    def _end_first_write(self) -> None:
        connection = self._connection
        if connection and not connection._executor.has_writes():
            connection.interrupt()

    def _end_read(self) -> None:
        # The rest of a transaction may build on it, and on what was written.
        connection = self._connection
        if connection and not connection.in_transaction:
            connection.interrupt()

    async def _run(self, function: Callable[[], dbapi2.Cursor], sql: str | None = None) -> Cursor:
        return Cursor(self, await self._call(function, sql))

    async def close(self) -> None:
        """Finish pending calls, roll back and release the node. Further calls do nothing."""
        # In a child of this process there is nothing to close.
        if not self._tx.is_forked:
            await self.stop()

    def stop(self) -> Awaitable[None]:
        """Start ``close`` from any thread, and return an awaitable for its end."""
        return self._tx.end(self._close)

    # Statements.

    def cursor(self) -> Request[Cursor]:
        """Make a cursor."""
        return Request(self._run(lambda: self._conn.cursor()))

    def execute(self, sql: str, parameters: Parameters | None = None) -> Request[Cursor]:
        """Run one statement in a new cursor; see ``dbapi2.Cursor.execute``."""
        return Request(self._run(lambda: self._conn.execute(sql, _or_empty(parameters)), sql))

    def executemany(self, sql: str, parameters: ManyParameters) -> Request[Cursor]:
        """Run a statement once for each item; see ``dbapi2.Cursor.executemany``."""
        return Request(self._run(lambda: self._conn.executemany(sql, parameters), sql))

    def executescript(self, sql_script: str) -> Request[Cursor]:
        """Run many statements; see ``dbapi2.Cursor.executescript``."""
        return Request(self._run(lambda: self._conn.executescript(sql_script)))

    def execute_insert(self, sql: str, parameters: Parameters | None = None) -> Request[Any]:
        """Run an INSERT, and return a row with the last inserted rowid."""

        def insert() -> Any:
            cursor = self._conn.execute(sql, _or_empty(parameters))
            return cursor.execute("SELECT last_insert_rowid()").fetchone()

        return Request(self._call(insert))

    def execute_fetchall(
        self, sql: str, parameters: Parameters | None = None
    ) -> Request[list[Any]]:
        """Run one statement and return all rows: the fastest way to read."""
        return Request(
            self._call(lambda: self._conn.execute(sql, _or_empty(parameters)).fetchall(), sql)
        )

    async def commit(self) -> None:
        """Commit the open transaction, if there is one; see ``dbapi2.Connection.commit``."""
        await self._call(self._conn.commit)

    async def rollback(self) -> None:
        """Roll back the open transaction, if there is one."""
        await self._call(self._conn.rollback)

    async def interrupt(self) -> None:
        """Interrupt the running statement. A write may still be applied."""
        self._tx.interrupt(self._conn.interrupt)

    async def iterdump(self) -> AsyncIterator[str]:
        """Yield SQL statements that recreate the database."""
        connection = self._conn
        for statement in await self._call(lambda: list(connection.iterdump())):
            yield statement

    # Properties do not wait for a running statement, unless stated.

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        return self._conn.in_transaction

    @property
    def total_changes(self) -> int:
        """The rows that this connection has changed."""
        return self._conn.total_changes

    @property
    def isolation_level(self) -> str | None:
        """How a transaction begins before a statement that changes rows; ``None``: it does not.

        To set it to ``None`` commits an open transaction, and blocks the event loop meanwhile.
        """
        return self._conn.isolation_level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        self._conn.isolation_level = level

    @property
    def row_factory(self) -> Callable[[Any, tuple[Any, ...]], Any] | None:
        """Makes a row of a ``dbapi2.Cursor`` and a tuple, such as ``Row``; for new cursors."""
        return self._conn.row_factory

    @row_factory.setter
    def row_factory(self, factory: Callable[[Any, tuple[Any, ...]], Any] | None) -> None:
        self._conn.row_factory = factory

    @property
    def text_factory(self) -> Callable[..., Any]:
        """Converts the bytes of a TEXT value."""
        return self._conn.text_factory

    @text_factory.setter
    def text_factory(self, factory: Callable[..., Any]) -> None:
        self._conn.text_factory = factory

    async def create_function(
        self, name: str, num_params: int, func: Callable[..., Any], deterministic: bool = False
    ) -> None:
        """Define a function for reads; see ``dbapi2.Connection.create_function``."""
        await self._call(
            lambda: self._conn.create_function(name, num_params, func, deterministic=deterministic)
        )

    async def enable_load_extension(self, value: bool) -> None:
        """Allow or disallow `load_extension`."""
        await self._call(lambda: self._conn.enable_load_extension(value))

    async def load_extension(self, path: str) -> None:
        """Load an SQLite extension for this connection's reads; sqlite-vec is built in."""
        await self._call(lambda: self._conn.load_extension(path))

    async def set_trace_callback(self, handler: Callable[[str], object] | None) -> None:
        """Call back with each statement, in the connection's thread."""
        await self._call(lambda: self._conn.set_trace_callback(handler))

    async def set_progress_handler(self, handler: Callable[[], int | None] | None, n: int) -> None:
        """See ``dbapi2.Connection.set_progress_handler``."""
        await self._call(lambda: self._conn.set_progress_handler(handler, n))

    async def set_authorizer(self, authorizer_callback: Callable[..., int] | None) -> None:
        """See ``dbapi2.Connection.set_authorizer``."""
        await self._call(lambda: self._conn.set_authorizer(authorizer_callback))

    async def backup(self, target: Connection | dbapi2.Connection, **options: Any) -> None:
        """See ``dbapi2.Connection.backup``."""
        inner = target._conn if isinstance(target, Connection) else target
        await self._call(lambda: self._conn.backup(inner, **options))


def connect(database: Database, *, iter_chunk_size: int = 64, **options: Any) -> Connection:
    """Connect to a database: ``await`` it, or use it with ``async with``.

        async with aio.connect("data/app") as db:
            async with db.execute("SELECT name FROM person") as cursor:
                async for (name,) in cursor:
                    print(name)

    Args:
        database: As for ``dbapi2.connect``.
        iter_chunk_size: The number of rows that ``async for`` fetches at a time.
        options: The others of ``dbapi2.connect``, and those of ``quorumlite.open``.
    """
    # Accept any object whose string form is a path.
    known = isinstance(database, (str, bytes, os.PathLike, *NODES))
    place: Any = database if known else str(database)
    # Tasks read properties from their own threads.
    options["check_same_thread"] = False
    return Connection(partial(dbapi2.connect, place, **options), iter_chunk_size)


def _only_reads(sql: str) -> bool:
    keyword = first_keyword(sql)
    return keyword in ("SELECT", "VALUES") or (keyword == "WITH" and not _WRITES.search(sql))


def _or_empty(parameters: Parameters | None) -> Parameters:
    return () if parameters is None else parameters
