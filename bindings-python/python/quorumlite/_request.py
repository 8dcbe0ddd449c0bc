"""``Request``: a call that is awaited, or used with ``async with``."""

from __future__ import annotations

from collections.abc import AsyncIterator, Coroutine, Generator
from typing import Any, TypeVar, final

from ._quorumlite import Rows

_T = TypeVar("_T")
_Watch = TypeVar("_Watch", bound=AsyncIterator[Rows])


class Request(Coroutine[Any, Any, _T]):
    """A coroutine that can be awaited, or used with ``async with`` to close its result."""

    __slots__ = ("_coroutine", "_result")

    _result: _T

    def __init__(self, coroutine: Coroutine[Any, Any, _T]) -> None:
        self._coroutine = coroutine

    def send(self, value: Any, /) -> Any:
        """Resume the coroutine."""
        return self._coroutine.send(value)

    def throw(self, *exception: Any) -> Any:
        """Raise an exception in the coroutine."""
        return self._coroutine.throw(*exception)

    def close(self) -> None:
        """Close the coroutine."""
        self._coroutine.close()

    def __await__(self) -> Generator[Any, Any, _T]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> _T:
        self._result = await self._coroutine
        return self._result

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        result: Any = self._result
        await result.__aexit__(exc_type, exc, traceback)


@final
class WatchRequest(Request[_Watch]):
    """A request for a live query, which ``async for`` can use without awaiting it first."""

    __slots__ = ()

    def __aiter__(self) -> WatchRequest[_Watch]:
        return self

    async def __anext__(self) -> Rows:
        if not hasattr(self, "_result"):
            self._result = await self._coroutine
        return await anext(self._result)
