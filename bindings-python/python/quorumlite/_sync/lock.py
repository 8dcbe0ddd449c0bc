# @generated from _async/lock.py by scripts/generate_sync.py.
"""``Lock``: a cluster-wide lock."""

from typing import Self, final

from .._errors import ConflictError
from .._handle import Handle
from .._quorumlite import NativeLock


@final
class Lock(Handle[NativeLock]):
    """A lock acquired with ``Node.lock``.

    The node's own threads renew it, even while Python is blocked. It is released at the end of its
    ``with`` block, when it is garbage collected, or when its node closes.
    """

    __slots__ = ()
    _CREATED_BY = "node.lock(name)"

    @property
    def name(self) -> str:
        """The name of the lock."""
        return self._native.name

    @property
    def token(self) -> int:
        """The fencing token: greater than the token of every earlier holder."""
        return self._native.token

    @property
    def guard(self) -> str:
        """A SQL statement that fails with ``LOCK_LOST`` once the lock is released or taken over.

        Add it to a batch or transaction to make the write conditional on the lock.
        """
        return self._native.guard

    @property
    def held(self) -> bool:
        """Whether the lock is certainly held. This is a local check; once false, it stays false."""
        return self._native.held

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is no longer held; return false if ``timeout`` seconds pass first."""
        return self._native.lost(timeout).wait()

    def release(self) -> None:
        """Release the lock. Further calls do nothing.

        Raises:
            ConflictError: ``LOCK_LOST``: the lock had expired, so another holder may have had it.
        """
        self._native.release().wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if self._native.forked:
            return
        try:
            self.release()
        except ConflictError:
            if exc_type is None:
                raise

    def __repr__(self) -> str:
        return f"<Lock {self.name!r} token={self.token} held={self.held}>"
