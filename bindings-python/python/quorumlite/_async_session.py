"""``AsyncSession``: ``Session`` for asyncio and trio."""

from __future__ import annotations

from collections.abc import Iterable
from types import TracebackType
from typing import TYPE_CHECKING, final

from ._session import StatementInfo, make_info
from ._tasks import settle

if TYPE_CHECKING:
    from typing_extensions import Self

    from ._quorumlite import NativeSession, TransactionResult
    from ._types import Params, Statement
    from .aio import AsyncNode


@final
class AsyncSession:
    """A connection as SQLite has them, made by ``AsyncNode.session``; see ``quorumlite.Session``.

    Cancelling a statement of an open transaction rolls that back; the next statement says so.
    """

    __slots__ = ("_native", "_node")

    _native: NativeSession
    # A node that is collected closes.
    _node: AsyncNode

    def __init__(self) -> None:
        raise TypeError("an AsyncSession is made by node.session()")

    @classmethod
    def _of(cls, native: NativeSession, node: AsyncNode) -> Self:
        session = object.__new__(cls)
        session._native = native
        session._node = node
        return session

    async def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Carry out one statement, whatever it is; see ``quorumlite.Session.execute``."""
        return await settle(self._native.execute, sql, params)

    async def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Write with several statements, all or none of them."""
        return await settle(self._native.execute_batch, statements)

    async def describe(self, sql: str) -> StatementInfo:
        """Tell what a statement takes and gives, without running it."""
        return make_info(*await settle(self._native.describe, sql))

    async def close(self) -> None:
        """Roll back what is open. Doing so again is harmless."""
        if not self._native.forked:
            await settle(self._native.close, though_cancelled=True)

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open: after a BEGIN, until it ends."""
        return self._native.in_transaction

    @property
    def last_insert_rowid(self) -> int:
        """The rowid of the last row that this session inserted; see ``quorumlite.Session``."""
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
        """A log index that covers all that was written and read; see ``quorumlite.Session``."""
        return self._native.index

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()
