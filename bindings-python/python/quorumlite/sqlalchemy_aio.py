"""SQLAlchemy's dialect `sqlite+quorumlite_aio`, for `create_async_engine`.

A statement and the fetching of its rows share one call on the connection's thread.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

from sqlalchemy import pool, util
from sqlalchemy.dialects.sqlite.base import SQLiteExecutionContext
from sqlalchemy.engine import URL, AdaptedConnection

from . import dbapi2
from ._async_connection import Connection, connect
from .sqlalchemy import Dialect

if TYPE_CHECKING:
    from typing_extensions import Self

    from ._quorumlite import Tuples
    from .dbapi2._statement import ManyParameters, Parameters

_T = TypeVar("_T")

# From SQLAlchemy 2.1 on it has another name.
_wait: Callable[[Awaitable[Any]], Any] = getattr(util, "await_", None) or util.await_only


class _Cursor(dbapi2.Cursor):
    """Runs statements on the connection's thread.

    SQLAlchemy can wait for rows only from a server-side cursor, so others fetch all rows at once.
    """

    def __init__(self, outer: Connection, server_side: bool) -> None:
        super().__init__(outer._conn)
        self._outer, self._server_side = outer, server_side
        self._buffered: deque[Tuples] = deque()

    def execute(self, sql: str, parameters: Parameters = (), /) -> Self:
        _wait(self._outer._call(lambda: self._execute_and_buffer(sql, parameters), sql))
        return self

    def _execute_and_buffer(self, sql: str, parameters: Parameters) -> None:
        self._buffered.clear()
        super().execute(sql, parameters)
        if not self._server_side:
            self._buffered.extend(super()._batches())

    def _batches(self) -> Iterator[Tuples]:
        while self._buffered:
            yield self._buffered.popleft()
        if self._server_side:
            batches = super()._batches()
            yield from iter(lambda: _wait(self._outer._call(lambda: next(batches, None))), None)

    def executemany(self, sql: str, seq_of_parameters: ManyParameters, /) -> Self:
        executemany = super().executemany
        _wait(self._outer._call(lambda: executemany(sql, seq_of_parameters), sql))
        return self

    async def _async_soft_close(self) -> None:
        """Do nothing: SQLAlchemy asks for it before it returns the rows to a task."""


class _Connection(AdaptedConnection):
    """A PEP 249 connection for SQLAlchemy."""

    __slots__ = ()

    _connection: Any

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def cursor(self, server_side: bool = False) -> _Cursor:
        return _Cursor(self._connection, server_side)

    def execute(self, sql: str, parameters: Parameters = ()) -> _Cursor:
        return self.cursor().execute(sql, parameters)

    def commit(self) -> None:
        _wait(self._connection.commit())

    def rollback(self) -> None:
        _wait(self._connection.rollback())

    def close(self) -> None:
        _wait(self._connection.close())

    def terminate(self) -> None:
        """Close without waiting, after garbage collection or cancellation."""
        inner = self._connection._connection
        if inner is not None:
            self._connection._tx.interrupt(inner.interrupt)
        self._connection.stop()

    @property
    def in_transaction(self) -> bool:
        return bool(self._connection.in_transaction)

    @property
    def isolation_level(self) -> str | None:
        level: str | None = self._connection.isolation_level
        return level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        inner = self._connection._conn
        # That may commit.
        _wait(self._connection._call(lambda: setattr(inner, "isolation_level", level)))


class _Module:
    """``quorumlite.dbapi2`` with another ``connect``."""

    def __getattr__(self, name: str) -> Any:
        return getattr(dbapi2, name)

    def connect(
        self,
        *arguments: Any,
        async_creator_fn: Callable[..., Awaitable[Connection]] = connect,
        **options: Any,
    ) -> _Connection:
        return _Connection(_wait(async_creator_fn(*arguments, **options)))


class _ExecutionContext(SQLiteExecutionContext):
    def create_server_side_cursor(self) -> Any:
        return self._dbapi_connection.cursor(server_side=True)


class AsyncDialect(Dialect):
    """SQLite's dialect, on ``quorumlite.aio.connect``."""

    driver = "quorumlite_aio"
    supports_statement_cache = True
    is_async = True
    has_terminate = True
    supports_server_side_cursors = True
    execution_ctx_cls = _ExecutionContext

    @classmethod
    def import_dbapi(cls) -> Any:
        """Return the DB-API module."""
        return _Module()

    @classmethod
    def get_pool_class(cls, url: URL) -> type[pool.Pool]:
        """Share one connection to a database in memory, as each has its own."""
        return pool.AsyncAdaptedQueuePool if cls._is_url_file_db(url) else pool.StaticPool

    def is_disconnect(self, e: Any, connection: Any, cursor: Any) -> bool:
        """Tell whether the pool has to connect again."""
        code = getattr(e, "code", None)
        return code in ("CLOSED", "FORKED") or super().is_disconnect(e, connection, cursor)

    def do_terminate(self, dbapi_connection: Any) -> None:
        """Close a connection without waiting."""
        dbapi_connection.terminate()

    def get_driver_connection(self, connection: Any) -> Any:
        """Return the ``aio.Connection``."""
        return connection.driver_connection
