# @generated from _async/transaction.py by scripts/generate_sync.py.
"""``Transaction``: an interactive transaction."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, final

from .._errors import Error
from .._handle import Handle
from .._quorumlite import NativeTransaction, Rows, TransactionResult
from .._types import Params, Statement
from .streams import RowStream

if TYPE_CHECKING:
    from typing_extensions import Self
_BLOCKING = True


@final
class Transaction(Handle[NativeTransaction]):
    """An interactive transaction, created by ``Node.transaction``.

    It is optimistic by default. Statements run on a local snapshot taken at the first one, see
    the transaction's own writes, and block no other writer. At commit, the leader runs them again.
    If any result differs, nothing is applied and ``ConflictError`` is raised; other writes that
    change no result are not conflicts. ``rows_affected`` and ``last_insert_rowid`` are compared
    only if read before the commit. After it, they hold the committed values.

    ``with`` commits at the end of the block, or rolls back on an exception. Discarding the
    transaction or cancelling a statement also rolls back. A cancelled commit may still be applied.
    """

    __slots__ = ("_finished", "_index")
    _CREATED_BY = "node.transaction()"
    _finished: bool
    _index: int | None

    @classmethod
    def _wrap(cls, native: NativeTransaction, owner: object = None) -> Self:
        transaction = super()._wrap(native, owner)
        transaction._finished = False
        transaction._index = None
        return transaction

    def query(self, sql: str, params: Params = None) -> Rows:
        """Run a query that sees this transaction's writes.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            ForbiddenError: The statement writes.
            BusyError: The transaction exceeded its idle or total timeout.
        """
        return self._native.query(sql, params, _BLOCKING).wait()

    def query_stream(self, sql: str, params: Params = None) -> RowStream:
        """Stream a result of any size that includes this transaction's writes.

        Other reads may run while the stream is open. It ends with the transaction, even if rows
        remain. Fetching rows resets ``idle_timeout``.

        Raises:
            Error: As for ``query``.
        """
        return RowStream._wrap(self._native.query_stream(sql, params).wait(), self)

    def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Run one write. After a failed statement the transaction continues as in SQLite.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            IntegrityError: The data violates a constraint.
            ForbiddenError: The statement needs a session, as ATTACH and BEGIN do.
            BusyError: The write lock was not free in time, or the transaction took too long.
        """
        return self._native.execute(sql, params, _BLOCKING).wait()

    def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Run several writes atomically, each given as ``"sql"`` or ``("sql", params)``.

        Raises:
            Error: As for ``execute``.
        """
        return self._native.execute_batch(statements).wait()

    @contextmanager
    def savepoint(self) -> Iterator[None]:
        """Roll back a block's writes if it raises: ``with tx.savepoint():``.

        The transaction continues if the exception is caught. Savepoints must nest, not overlap.

        Raises:
            ConfigError: Savepoints overlap instead of nesting (``CONFIG_INVALID``).
        """
        number = self._native.begin_savepoint().wait()
        try:
            yield
        except BaseException:
            with suppress(Error):
                self._native.end_savepoint(number, False).wait()
            raise
        if not (self._finished or self._native.forked):
            self._native.end_savepoint(number, True).wait()

    def commit(self) -> int:
        """Commit now and return the commit's log index.

        Raises:
            ConflictError: Another write changed a result. Nothing was applied: retry.
            IntegrityError: A deferred foreign key is violated.
            TimeoutError: The deadline passed; ``code`` says whether it may still be applied.
        """
        self._finished = True
        self._index = self._native.commit().wait()
        return self._index

    def rollback(self) -> None:
        """Discard the transaction. Further calls do nothing."""
        self._finished = True
        self._native.rollback().wait()

    @property
    def index(self) -> int | None:
        """The commit's log index, or ``None`` before the commit."""
        return self._index

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if self._finished or self._native.forked:
            return
        if exc_type is None:
            self.commit()
        else:
            self.rollback()
