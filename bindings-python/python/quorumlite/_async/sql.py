"""``AsyncSqlHandle``: how a database, a transaction and a session run SQL."""

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from .._handle import Handle
from .._quorumlite import (
    Row,
    Rows,
    execute,
    execute_batch,
    execute_many,
    query,
    query_first,
    query_stream,
)
from .._tasks import call, call_sql
from .._tracing import Tracer, listed
from .._types import Params, Statement
from .streams import AsyncRowStream

# Only a database has them. The others got theirs when they began.
_Options: TypeAlias = Mapping[str, object] | None


class AsyncSqlHandle[Native](Handle[Native]):
    """The bodies of the SQL methods. Each subclass declares its own signatures and documentation.

    A statement can be so quick that an empty ``with`` block would slow it down. So the methods for
    a single one enter none unless there is a hook, and the most frequent public methods then also
    save their frame.
    """

    __slots__ = ("_tracer",)

    _tracer: Tracer

    def _check_write(self) -> None:
        """Refuse a write that would wait for a transaction of its caller, as a database's may."""

    async def _query(self, sql: str, params: Params, options: _Options) -> Rows:
        if self._tracer.hook.function is None:
            return await call_sql(query, self._native, sql, params, options)
        with self._tracer.trace(sql):
            return await call(query, self._native, sql, params, options)

    async def _query_first(self, sql: str, params: Params, options: _Options) -> Row | None:
        if self._tracer.hook.function is None:
            return await call_sql(query_first, self._native, sql, params, options)
        with self._tracer.trace(sql):
            return await call(query_first, self._native, sql, params, options)

    async def _query_stream(self, sql: str, params: Params, options: _Options) -> AsyncRowStream:
        with self._tracer.trace(sql):
            native = await call(query_stream, self._native, sql, params, options)
        return AsyncRowStream._wrap(native, self)

    async def _execute(self, sql: str, params: Params, options: _Options) -> Any:
        if self._tracer.hook.function is None:
            if options is not None:
                self._check_write()
            return await call_sql(execute, self._native, sql, params, options)
        with self._tracer.trace(sql):
            self._check_write()
            return await call(execute, self._native, sql, params, options)

    async def _execute_batch(self, statements: Iterable[Statement], options: _Options) -> list[Any]:
        statements = listed(statements)
        with self._tracer.trace_batch(statements):
            self._check_write()
            return await call(execute_batch, self._native, statements, options)

    async def _execute_many(self, sql: str, rows: Iterable[Params], options: _Options) -> Any:
        with self._tracer.trace(sql):
            self._check_write()
            return await call(execute_many, self._native, sql, rows, options)
