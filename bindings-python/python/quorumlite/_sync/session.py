# @generated from _async/session.py by scripts/generate_sync.py.
"""``Session``: a SQLite-style connection."""

from collections.abc import Iterable
from typing import Self, final

from .._quorumlite import NativeSession, TransactionResult
from .._results import ColumnInfo, StatementInfo
from .._types import Params, Statement
from .sql import SqlHandle


@final
class Session(SqlHandle[NativeSession]):
    """A SQLite connection of its own, created by ``Database.session``.

    All of SQLite's SQL works, including BEGIN, COMMIT, savepoints, temporary tables and ATTACH.
    Outside a transaction, each statement commits by itself. A transaction takes the write lock at
    its first write, and other writers wait in order. ``BEGIN CONCURRENT`` is optimistic instead.

    ``last_insert_rowid()``, ``changes()`` and ``total_changes()`` are per session, also in SQL.
    Statements run one at a time. Cancelling a statement rolls the open transaction back, and the
    next statement reports that.
    """

    __slots__ = ()
    _CREATED_BY = "node.session()"

    def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Run one statement of any kind. A query's result is in ``rows``.

        Most errors leave the transaction open; check ``in_transaction``.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            IntegrityError: The data violates a constraint.
            BusyError: The write lock was not free within ``PRAGMA busy_timeout`` (``SQLITE_BUSY``).
            ConflictError: Another write changed what the transaction read. Roll back and retry.
        """
        result: TransactionResult = self._execute(sql, params, None)
        return result

    def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Run several writes atomically, with one result each.

        Raises:
            Error: As for ``execute``.
        """
        return self._execute_batch(statements, None)

    def describe(self, sql: str) -> StatementInfo:
        """Return a statement's parameters and result columns without running it.

        Raises:
            ProgrammingError: The statement does not compile.
        """
        parameters, columns, read_only, tail = self._native.describe(sql, True)
        columns = tuple(ColumnInfo(*column) for column in columns)
        return StatementInfo(tuple(parameters), columns, read_only, tail)

    def close(self) -> None:
        """Roll back any open transaction and close the session. Further calls do nothing."""
        if not self._native.forked:
            self._native.close(True)

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        return self._native.in_transaction

    @property
    def last_insert_rowid(self) -> int:
        """The rowid of the last row that this session inserted, or 0.

        In an optimistic transaction, reading this before COMMIT can cause a conflict.
        """
        return self._native.last_insert_rowid

    @property
    def changes(self) -> int:
        """The number of rows changed by this session's last INSERT, UPDATE or DELETE."""
        return self._native.changes

    @property
    def total_changes(self) -> int:
        """The number of rows changed since the session was opened."""
        return self._native.total_changes

    @property
    def index(self) -> int:
        """A log index that covers everything written and read through the node.

        Pass it as ``after=`` to a session on any node to read data at least as recent.
        """
        return self._native.index

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self.close()
