"""``AsyncLock``, which ``AsyncNode.lock`` takes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from types import TracebackType
from typing import TYPE_CHECKING, final

from . import _quorumlite
from ._errors import ClosedError, ConflictError
from ._lock import BaseLock, LockHolder, holder_of
from ._tasks import settle

if TYPE_CHECKING:
    from typing_extensions import Self

    from .aio import AsyncNode


@final
class AsyncLock(BaseLock):
    """A lock that was taken by ``AsyncNode.lock``; see ``quorumlite.Lock``.

    It is renewed by threads of the node, also while the event loop is blocked.
    """

    __slots__ = ()

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until it is held no longer, or for so many seconds; say whether it is gone."""
        return await settle(self._native.lost, timeout)

    async def release(self) -> None:
        """Release it, also in a task that is cancelled; see ``quorumlite.Lock.release``."""
        await settle(self._native.release, though_cancelled=True)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # In a forked child it is the parent's.
        if self._native.forked:
            return
        try:
            await self.release()
        except ConflictError:
            if exc_type is None:
                raise


async def watch(node: AsyncNode, name: str) -> AsyncIterator[LockHolder | None]:
    """Do what ``AsyncNode.watch_lock`` says."""
    holder = await node.lock_holder(name)
    while True:
        yield holder
        known = holder.token if holder else None
        try:
            holder = holder_of(
                await settle(_quorumlite.next_lock_holder, node._native, name, known)
            )
        except ClosedError:
            return
