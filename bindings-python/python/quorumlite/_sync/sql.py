# @generated from _async/sql.py by scripts/generate_sync.py.
"""``SqlHandle``: how a database, a transaction and a session run SQL."""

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
from .._tracing import Tracer, listed
from .._types import Params, Statement
from .streams import RowStream

_Options: TypeAlias = Mapping[str, object] | None


class SqlHandle[Native](Handle[Native]):
    """The bodies of the SQL methods. Each subclass declares its own signatures and documentation.

    A statement can be so quick that an empty ``with`` block would slow it down. So the methods for
    a single one enter none unless there is a hook, and the most frequent public methods then also
    save their frame.
    """

    __slots__ = ("_tracer",)
    _tracer: Tracer

    def _check_write(self) -> None:
        """Refuse a write that would wait for a transaction of its caller, as a database's may."""

    def _query(self, sql: str, params: Params, options: _Options) -> Rows:
        if self._tracer.hook.function is None:
            return query(self._native, sql, params, options, True)
        with self._tracer.trace(sql):
            return query(self._native, sql, params, options, True)

    def _query_first(self, sql: str, params: Params, options: _Options) -> Row | None:
        if self._tracer.hook.function is None:
            return query_first(self._native, sql, params, options, True)
        with self._tracer.trace(sql):
            return query_first(self._native, sql, params, options, True)

    def _query_stream(self, sql: str, params: Params, options: _Options) -> RowStream:
        with self._tracer.trace(sql):
            native = query_stream(self._native, sql, params, options, True)
        return RowStream._wrap(native, self)

    def _execute(self, sql: str, params: Params, options: _Options) -> Any:
        if self._tracer.hook.function is None:
            if options is not None:
                self._check_write()
            return execute(self._native, sql, params, options, True)
        with self._tracer.trace(sql):
            self._check_write()
            return execute(self._native, sql, params, options, True)

    def _execute_batch(self, statements: Iterable[Statement], options: _Options) -> list[Any]:
        statements = listed(statements)
        with self._tracer.trace_batch(statements):
            self._check_write()
            return execute_batch(self._native, statements, options, True)

    def _execute_many(self, sql: str, rows: Iterable[Params], options: _Options) -> Any:
        with self._tracer.trace(sql):
            self._check_write()
            return execute_many(self._native, sql, rows, options, True)
