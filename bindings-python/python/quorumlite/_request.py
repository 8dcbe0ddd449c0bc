"""``Request``: a call that is awaited, or used with ``async with``."""

from collections.abc import AsyncIterator, Coroutine, Generator
from typing import Any, ClassVar, final

from ._quorumlite import Rows


class Request[T](Coroutine[Any, Any, T]):
    """A coroutine that can be awaited, or used with ``async with`` to close its result."""

    __slots__ = ("_coroutine", "_result")

    __type_params__: ClassVar[tuple[Any, ...]]  # Python sets it, but stubtest does not know that.
    _result: T

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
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

    def __await__(self) -> Generator[Any, Any, T]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> T:
        self._result = await self._coroutine
        return self._result

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        result: Any = self._result
        await result.__aexit__(exc_type, exc, traceback)


@final
class WatchRequest[W: AsyncIterator[Rows]](Request[W]):
    """A request for a live query, which ``async for`` can use without awaiting it first."""

    __slots__ = ()

    def __aiter__(self) -> WatchRequest[W]:
        return self

    async def __anext__(self) -> Rows:
        if not hasattr(self, "_result"):
            self._result = await self._coroutine
        return await anext(self._result)
