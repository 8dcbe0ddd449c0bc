"""``AsyncQueuedWrite``: the result of ``enqueue``."""

from collections.abc import Generator
from typing import Any, final

from .._handle import Handle
from .._quorumlite import NativeQueuedWrite, Result
from .._tasks import IS_ASYNC, run


@final
class AsyncQueuedWrite(Handle[NativeQueuedWrite]):
    """A write accepted by ``AsyncDatabase.enqueue``. It runs even if this object is discarded."""

    __slots__ = ()
    _CREATED_BY = "node.enqueue(sql)"

    async def wait(self) -> Result:
        """Wait for the write, then return its result or raise its error. This can be repeated.

        Raises:
            Error: As for ``Database.execute``, except that the write is retried without a timeout.
        """
        return await run(self._native.wait, quick=True)

    if IS_ASYNC:

        def __await__(self) -> Generator[Any, Any, Result]:
            return self.wait().__await__()

    @property
    def done(self) -> bool:
        """Whether the write has finished."""
        return self._native.done
