# @generated from _async/queue.py by scripts/generate_sync.py.
"""``QueuedWrite``: the result of ``enqueue``."""

from typing import final

from .._handle import Handle
from .._quorumlite import NativeQueuedWrite, Result


@final
class QueuedWrite(Handle[NativeQueuedWrite]):
    """A write accepted by ``Database.enqueue``. It runs even if this object is discarded."""

    __slots__ = ()
    _CREATED_BY = "node.enqueue(sql)"

    def wait(self) -> Result:
        """Wait for the write, then return its result or raise its error. This can be repeated.

        Raises:
            Error: As for ``Database.execute``, except that the write is retried without a timeout.
        """
        return self._native.wait().wait()

    @property
    def done(self) -> bool:
        """Whether the write has finished."""
        return self._native.done
