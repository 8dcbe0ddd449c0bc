# @generated from _async/streams.py by scripts/generate_sync.py.
"""Iterators over rows, events and the results of live queries."""

from collections import deque
from typing import Self, final

from .._generated import Event, make_event
from .._handle import Handle
from .._idle import wait_ready
from .._quorumlite import NativeEvents, NativeStream, NativeWatch, Row, Rows

_ROWS_PER_FETCH = 1000


class _Stream[Native: NativeEvents | NativeStream | NativeWatch](Handle[Native]):
    __slots__ = ()

    def close(self) -> None:
        """End the stream. Any thread may call this; further calls do nothing."""
        self._native.close()

    def __iter__(self) -> Self:
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        self.close()


@final
class RowStream(_Stream[NativeStream]):
    """The rows of ``query_stream``, for use with ``for``.

    The stream ends after its last row, when it is closed or garbage collected, or when its node or
    transaction ends. Use ``with`` or ``close()`` if the loop may stop early.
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

    def __next__(self) -> Row:
        while True:
            try:
                return self._rows.popleft()
            except IndexError:
                pass
            try:
                rows = self._native.next_rows(_ROWS_PER_FETCH, True)
                if rows is not None:
                    self._rows.extend(rows)
            except BaseException:
                self._native.close()
                raise
            if rows is None:
                raise StopIteration

    def close(self) -> None:
        """End the read and discard buffered rows. Further calls do nothing."""
        super().close()
        self._rows.clear()


@final
class EventStream(_Stream[NativeEvents]):
    """The events of a node, for use with ``for``.

    It buffers 256 events. Beyond that it drops the oldest and reports their number in an event of
    kind ``missed``. It ends when it or its node is closed.
    """

    __slots__ = ()
    _CREATED_BY = "node.events()"

    def __next__(self) -> Event:
        while True:
            known, fields = self._native.take()
            if fields is not None:
                return make_event(fields)
            if known:
                raise StopIteration
            self._native.ready().wait()


@final
class Watch(_Stream[NativeWatch]):
    """The results of a live query, for use with ``for``.

    It ends when it is closed or garbage collected.
    """

    __slots__ = ()
    _CREATED_BY = "node.watch(sql)"

    def next(self, timeout: float | None = None) -> Rows | None:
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
        while self._is_ready(timeout):
            if (rows := self._native.take()) is not None:
                return rows
        return None

    def _is_ready(self, timeout: float | None) -> bool:
        return wait_ready(self._native.ready, timeout)

    def __next__(self) -> Rows:
        if (rows := (self.next())) is None:
            raise StopIteration
        return rows

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called."""
        return self._native.closed
