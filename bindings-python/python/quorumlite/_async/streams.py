"""Iterators over rows, events and the results of live queries."""

import asyncio
from collections import deque
from typing import Self, final

from .._generated import Event, make_event
from .._handle import Handle
from .._idle import wait_ready
from .._quorumlite import NativeEvents, NativeStream, NativeWatch, Row, Rows
from .._tasks import IS_ASYNC, call, run

_ROWS_PER_FETCH = 1000


class _AsyncStream[Native: NativeEvents | NativeStream | NativeWatch](Handle[Native]):
    __slots__ = ()

    def close(self) -> None:
        """End the stream. Any thread may call this; further calls do nothing."""
        self._native.close()

    if IS_ASYNC:

        async def aclose(self) -> None:
            """Call ``close``, for ``contextlib.aclosing``."""
            self.close()

    def __aiter__(self) -> Self:
        return self

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self.close()


@final
class AsyncRowStream(_AsyncStream[NativeStream]):
    """The rows of ``query_stream``, for use with ``async for``.

    The stream ends after its last row, when it is closed or garbage collected, or when its node or
    transaction ends. Use ``async with`` or ``close()`` if the loop may stop early.
    """

    __slots__ = ("_rows",)
    _CREATED_BY = "node.query_stream(sql)"

    _rows: deque[Row]

    @classmethod
    def _wrap(cls, native: NativeStream, owner: object = None) -> Self:
        stream = super()._wrap(native, owner)
        stream._rows = deque()
        return stream

    @property
    def columns(self) -> tuple[str, ...]:
        """The column names, in order."""
        return self._native.columns

    async def __anext__(self) -> Row:
        # Consumers share the buffer, so another one may empty it at any time.
        while True:
            try:
                return self._rows.popleft()
            except IndexError:
                pass
            try:
                rows = await call(self._native.next_rows, _ROWS_PER_FETCH)
                if rows is not None:
                    self._rows.extend(rows)
            except asyncio.CancelledError:
                # Fetched rows may have been dropped. Continuing would skip them silently.
                self._native.close()
                raise
            if rows is None:
                raise StopAsyncIteration

    def close(self) -> None:
        """End the read and discard buffered rows. Further calls do nothing."""
        super().close()
        self._rows.clear()


@final
class AsyncEventStream(_AsyncStream[NativeEvents]):
    """The events of a node, for use with ``async for``.

    It buffers 256 events. Beyond that it drops the oldest and reports their number in an event of
    kind ``missed``. It ends when it or its node is closed.
    """

    __slots__ = ()
    _CREATED_BY = "node.events()"

    async def __anext__(self) -> Event:
        while True:
            known, fields = self._native.take()
            if fields is not None:
                return make_event(fields)
            if known:
                raise StopAsyncIteration
            # Waiting is separate from taking, so cancellation loses no event.
            await run(self._native.ready)


@final
class AsyncWatch(_AsyncStream[NativeWatch]):
    """The results of a live query, for use with ``async for``.

    It ends when it is closed or garbage collected.
    """

    __slots__ = ()
    _CREATED_BY = "node.watch(sql)"

    async def next(self, timeout: float | None = None) -> Rows | None:
        """Return the newest result once it differs from the previous one.

        The first call does not wait for a change. A cancelled wait loses no result.

        Args:
            timeout: Seconds to wait for a change; unlimited by default. Unlike cancellation, it
                lets a running query finish.

        Returns:
            All rows, or ``None`` at the timeout and after ``close``.

        Raises:
            ProgrammingError: The query now fails, for example because its table was dropped. The
                next call waits for a different outcome.
            ClosedError: The node was closed.
        """
        while await self._is_ready(timeout):
            if (rows := self._native.take()) is not None:
                return rows
        return None

    async def _is_ready(self, timeout: float | None) -> bool:
        if IS_ASYNC:
            return await run(self._native.ready, timeout, quick=True)
        return wait_ready(self._native.ready, timeout)

    async def __anext__(self) -> Rows:
        if (rows := await self.next()) is None:
            raise StopAsyncIteration
        return rows

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called."""
        return self._native.closed
