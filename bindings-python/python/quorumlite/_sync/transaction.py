# @generated from _async/transaction.py by scripts/generate_sync.py.
"""``Transaction``: an interactive transaction."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Self, final, overload

from .._enclosing import enter, leave
from .._errors import Error
from .._quorumlite import NativeTransaction, Row, Rows, TransactionResult, execute, query
from .._tracing import Tracer
from .._types import Params, Statement
from .sql import SqlHandle
from .streams import RowStream


@final
class Transaction(SqlHandle[NativeTransaction]):
    """An interactive transaction, created by ``Database.transaction``.

    By default its first statement waits for the write lock, which it holds until it ends. Its
    statements see its own writes.

    With ``mode="optimistic"``, which is the default on a dial-out replica, it runs on a local
    snapshot and blocks no other writer. At commit, the leader runs its statements again. If any
    result differs, nothing is applied and ``ConflictError`` is raised. ``rows_affected`` and
    ``last_insert_rowid`` are compared only if read before the commit.

    ``with`` commits at the end of the block, or rolls back on an exception. Discarding the
    transaction or cancelling a statement also rolls back. A cancelled commit may still be applied.
    """

    __slots__ = ("_finished", "_index")
    _CREATED_BY = "node.transaction()"
    _finished: bool
    _index: int | None

    @classmethod
    def _of(cls, native: NativeTransaction, tracer: Tracer) -> Self:
        transaction = object.__new__(cls)
        transaction._native = native
        transaction._tracer = tracer
        transaction._finished = False
        transaction._index = None
        return transaction

    @overload
    def query(self, sql: str, params: Params = None, *, row_type: None = None) -> Rows: ...

    @overload
    def query[T](self, sql: str, params: Params = None, *, row_type: type[T]) -> list[T]: ...

    def query[T](
        self, sql: str, params: Params = None, *, row_type: type[T] | None = None
    ) -> Rows | list[T]:
        """Run a query that sees this transaction's writes, as ``Database.query`` does.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            ForbiddenError: The statement writes.
            BusyError: The transaction exceeded its idle or total timeout.
        """
        if row_type is None and self._tracer.hook.function is None:
            return query(self._native, sql, params, None, True)
        rows = self._query(sql, params, None)
        return rows if row_type is None else rows.as_type(row_type)

    @overload
    def query_one(
        self, sql: str, params: Params = None, *, row_type: None = None
    ) -> Row | None: ...

    @overload
    def query_one[T](self, sql: str, params: Params = None, *, row_type: type[T]) -> T | None: ...

    def query_one[T](
        self, sql: str, params: Params = None, *, row_type: type[T] | None = None
    ) -> Row | T | None:
        """Run a query and return its first row, or ``None`` if there is none.

        Raises:
            Error: As for ``query``.
        """
        row = self._query_first(sql, params, None)
        return row if row is None or row_type is None else row.as_type(row_type)

    def query_value(self, sql: str, params: Params = None) -> Any:
        """Run a query and return the first column of its first row, or ``None`` without a row.

        Raises:
            Error: As for ``query``.
        """
        row = self._query_first(sql, params, None)
        return None if row is None else row[0]

    def query_stream(self, sql: str, params: Params = None) -> RowStream:
        """Stream a result of any size that includes this transaction's writes.

        Other reads may run while the stream is open. It ends with the transaction, even if rows
        remain. Fetching rows resets ``idle_timeout``.

        Raises:
            Error: As for ``query``.
        """
        return self._query_stream(sql, params, None)

    def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Run one write. After a failed statement the transaction continues as in SQLite.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            IntegrityError: The data violates a constraint.
            ForbiddenError: The statement needs a session, as ATTACH and BEGIN do.
            BusyError: The write lock was not free in time, or the transaction took too long.
        """
        result: TransactionResult = (
            execute(self._native, sql, params, None, True)
            if self._tracer.hook.function is None
            else self._execute(sql, params, None)
        )
        return result

    def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Run several writes atomically, each given as ``"sql"`` or ``("sql", params)``.

        Raises:
            Error: As for ``execute``.
        """
        return self._execute_batch(statements, None)

    def execute_many(self, sql: str, rows: Iterable[Params]) -> TransactionResult:
        """Run ``sql`` once with each of ``rows`` as its parameters, atomically.

        It takes the write lock. The result has the total of the changed rows, and no ``rows``.

        Raises:
            Error: As for ``execute``.
        """
        result: TransactionResult = self._execute_many(sql, rows, None)
        return result

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        """Roll back a block's writes if it raises: ``with tx.savepoint():``.

        The transaction continues if the exception is caught. Savepoints must nest, not overlap.

        Raises:
            ConfigError: Savepoints overlap instead of nesting (``CONFIG_INVALID``).
        """
        number = self._native.begin_savepoint(True)
        try:
            yield
        except BaseException:
            with suppress(Error):
                self._native.end_savepoint(number, False, True)
            raise
        if not (self._finished or self._native.forked):
            self._native.end_savepoint(number, True, True)

    def commit(self) -> int:
        """Commit now and return the commit's log index.

        Raises:
            ConflictError: Another write changed a result. Nothing was applied: retry.
            IntegrityError: A deferred foreign key is violated.
            TimeoutError: The deadline passed; check ``maybe_applied``.
        """
        self._finished = True
        if self._tracer.hook.function is None:
            self._index = self._native.commit(True)
        else:
            with self._tracer.trace("COMMIT"):
                self._index = self._native.commit(True)
        return self._index

    def rollback(self) -> None:
        """Discard the transaction. Further calls do nothing."""
        self._finished = True
        self._native.rollback(True)

    @property
    def index(self) -> int | None:
        """The commit's log index, or ``None`` before the commit."""
        return self._index

    @property
    def database(self) -> str:
        """The name of its database."""
        return self._tracer.database

    def __enter__(self) -> Self:
        if not self._native.read_only:
            enter(self._native)
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if not self._native.read_only:
            leave(self._native)
        if self._finished or self._native.forked:
            return
        if exc_type is None:
            self.commit()
        else:
            self.rollback()
