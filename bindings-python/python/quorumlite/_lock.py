"""Locks of the whole cluster: ``Lock``, which ``Node.lock`` takes, and ``LockHolder``."""

from __future__ import annotations

from collections.abc import Iterator
from types import TracebackType
from typing import TYPE_CHECKING, final

from . import _quorumlite
from ._errors import ClosedError, ConflictError
from ._record import Record

if TYPE_CHECKING:
    from typing_extensions import Self

    from ._node import Node
    from ._quorumlite import NativeLock


@final
class LockHolder(Record):
    """Who holds a lock: the node on which it was taken, and its fencing token."""

    node_id: str
    token: int


class BaseLock:
    """What ``Lock`` and ``aio.AsyncLock`` have in common."""

    __slots__ = ("_native", "_owner")

    _native: NativeLock
    _owner: object

    def __init__(self) -> None:
        raise TypeError("a lock is made by node.lock(name)")

    @classmethod
    def _of(cls, owner: object, native: NativeLock) -> Self:
        lock = object.__new__(cls)
        # Without it the node would close.
        lock._owner = owner
        lock._native = native
        return lock

    @property
    def name(self) -> str:
        """Its name."""
        return self._native.name

    @property
    def token(self) -> int:
        """The fencing token: greater than that of every earlier holder."""
        return self._native.token

    @property
    def guard(self) -> str:
        """A statement that fails (``LOCK_LOST``) once it is released or somebody else has taken it.

        A batch or a transaction that has it is applied only while that is not so.
        """
        return self._native.guard

    @property
    def held(self) -> bool:
        """Whether it is held for certain; once it is not, it never is again. Asks nobody."""
        return self._native.held

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r} token={self.token} held={self.held}>"


@final
class Lock(BaseLock):
    """A lock that was taken by ``Node.lock``, and is renewed in the background.

    As a context manager it is released at the end of the block. So is one that nobody refers to
    any more, and one whose node is closed.
    """

    __slots__ = ()

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until it is held no longer, or for so many seconds; say whether it is gone."""
        return self._native.lost(timeout).wait()

    def release(self) -> None:
        """Release it. Doing so again is harmless.

        Raises:
            ConflictError: ``LOCK_LOST``: it had been lost before, so that somebody else may have
                had it meanwhile.
        """
        self._native.release().wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # In a forked child it is the parent's.
        if self._native.forked:
            return
        try:
            self.release()
        except ConflictError:
            if exc_type is None:
                raise


def holder_of(fields: tuple[str, int] | None) -> LockHolder | None:
    """Give the public form of what native code says."""
    return None if fields is None else LockHolder(*fields)


def watch(node: Node, name: str) -> Iterator[LockHolder | None]:
    """Do what ``Node.watch_lock`` says."""
    holder = node.lock_holder(name)
    while True:
        yield holder
        known = holder.token if holder else None
        try:
            holder = holder_of(_quorumlite.next_lock_holder(node._native, name, known).wait())
        except ClosedError:
            return
