"""Sessions: what a tool that was written for SQLite takes for its connection."""

from __future__ import annotations

from collections.abc import Iterable
from types import TracebackType
from typing import TYPE_CHECKING, final

from ._record import Record

if TYPE_CHECKING:
    from typing_extensions import Self

    from ._node import Node
    from ._quorumlite import NativeSession, TransactionResult
    from ._types import Params, Statement
    from .aio import AsyncNode


@final
class ColumnInfo(Record):
    """A column of the rows that a statement gives; an expression has only a name."""

    name: str
    declared_type: str | None
    """The type as CREATE TABLE has it."""
    origin: str | None
    """Its name in the table that it comes from."""
    table: str | None
    database: str | None


@final
class StatementInfo(Record):
    """What a statement takes and gives; made by ``Session.describe``."""

    parameters: tuple[str | None, ...]
    """One for each: its name with its prefix, if it has one."""
    columns: tuple[ColumnInfo, ...]
    """Those of the rows that it gives; none where it gives no rows."""
    read_only: bool
    """Whether it leaves the database as it is."""
    tail: str
    """What comes after the first statement of the text, and was not looked at."""


@final
class ScriptSummary(Record):
    """What ``execute_script`` did."""

    statements: int
    rows_affected: int
    index: int
    """The log index of the last write."""
    commands: int
    """In how many writes it went: one for each transaction, unless that was too large."""


def make_info(
    parameters: tuple[str | None, ...],
    columns: tuple[tuple[str, str | None, str | None, str | None, str | None], ...],
    read_only: bool,
    tail: str,
) -> StatementInfo:
    return StatementInfo(parameters, tuple(ColumnInfo(*c) for c in columns), read_only, tail)


@final
class Session:
    """A connection as SQLite has them; made by ``Node.session``.

    Statements come as text, BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE among them; outside of a
    transaction each is carried out at once. An open transaction blocks nobody, and its COMMIT may
    fail with ``ConflictError``: then run it again from BEGIN on.

    ``last_insert_rowid()``, ``changes()`` and ``total_changes()`` are those of this session, in SQL
    too. One statement runs at a time. Closing it rolls back.
    """

    __slots__ = ("_native", "_node")

    _native: NativeSession
    # A node that is collected closes.
    _node: Node | AsyncNode

    def __init__(self) -> None:
        raise TypeError("a Session is made by node.session()")

    @classmethod
    def _of(cls, native: NativeSession, node: Node | AsyncNode) -> Self:
        session = object.__new__(cls)
        session._native = native
        session._node = node
        return session

    def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Carry out one statement, whatever it is. What it reads is in ``rows``.

        An error of a statement leaves the transaction open, unless ``in_transaction`` says
        otherwise.
        """
        return self._native.execute_here(sql, params).wait()

    def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Write with several statements, all or none of them."""
        return self._native.execute_batch(statements).wait()

    def describe(self, sql: str) -> StatementInfo:
        """Tell what a statement takes and gives, without running it."""
        return make_info(*self._native.describe(sql).wait())

    def close(self) -> None:
        """Roll back what is open. Doing so again is harmless."""
        if not self._native.forked:
            self._native.close().wait()

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open: after a BEGIN, until it ends."""
        return self._native.in_transaction

    @property
    def last_insert_rowid(self) -> int:
        """The rowid of the last row that this session inserted; 0 before that.

        Within a transaction, to read it is to rely on it: if it is another one when the
        transaction commits, that is a conflict.
        """
        return self._native.last_insert_rowid

    @property
    def changes(self) -> int:
        """The rows that the last INSERT, UPDATE or DELETE of this session changed."""
        return self._native.changes

    @property
    def total_changes(self) -> int:
        """The rows that all of them changed."""
        return self._native.total_changes

    @property
    def index(self) -> int:
        """A log index that covers all that was written and read through the node.

        A session on any node that was opened with ``after=`` it sees at least that.
        """
        return self._native.index

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()
