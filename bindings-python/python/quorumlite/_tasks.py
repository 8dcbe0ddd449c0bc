"""Awaits native operations in asyncio or trio.

Native code delivers outcomes by scheduling ``resolve`` with the loop's ``call_soon_threadsafe``.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import Any, Protocol, TypeAlias, TypeVar, cast

from ._errors import InterfaceError
from ._quorumlite import Operation

IS_ASYNC = True
"""Marks code that ``scripts/generate_sync.py`` leaves out of the synchronous classes."""

_T = TypeVar("_T")
MaybeAwaitable: TypeAlias = _T | Awaitable[_T]


async def maybe_await(result: object) -> object:
    """Await ``result`` if it is awaitable; otherwise return it."""
    return await result if isinstance(result, Awaitable) else result


class Loop(Protocol):
    """The event loop interface that native code uses."""

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> object:
        """Have the loop call ``callback(*args)``."""


class Future(Protocol):
    """The future interface that ``resolve`` uses."""

    def done(self) -> bool:
        """Whether the future is finished or cancelled."""

    def set_result(self, result: Any, /) -> object:
        """Wake the task that waits."""

    def set_exception(self, exception: BaseException, /) -> object:
        """Wake the task that waits, with an error."""


def resolve(items: list[tuple[Future, Any, BaseException | None]]) -> None:
    """Set outcomes on their futures; runs in the loop."""
    for future, value, error in items:
        if future.done():  # cancelled meanwhile
            continue
        if error is None:
            future.set_result(value)
        else:
            future.set_exception(error)


def _in_trio() -> bool:
    # trio imports sniffio, which identifies the current task's library even if one runs on top of
    # the other. Another thread may be midway through importing them.
    if not sys.modules.get("trio"):
        return False
    whose = getattr(sys.modules.get("sniffio"), "current_async_library", None)
    if whose is None:
        return False
    try:
        return bool(whose() == "trio")
    except RuntimeError:  # sniffio.AsyncLibraryNotFoundError
        return False


async def call[T](
    start: Callable[..., T],
    *arguments: object,
    even_if_cancelled: bool = False,
    shielded: bool = False,
) -> T:
    """As ``run``, for a native function whose last parameter is ``blocking``.

    Without blocking, it returns its result if it has that at once, and otherwise an operation.
    """
    if _in_trio():
        from . import _trio

        return await _trio.run(start, (*arguments, False), even_if_cancelled or shielded, shielded)
    loop = _running_loop()
    answer = start(*arguments, False)
    if not isinstance(answer, Operation):
        return answer
    result: T = await _finish(answer, loop)
    return result


async def call_sql[T](
    start: Callable[..., T], handle: object, sql: str, params: object, options: object
) -> T:
    """As ``call``, whose variable arguments and further frames would slow a short statement."""
    if ("trio" in sys.modules and _in_trio()) or (loop := asyncio._get_running_loop()) is None:
        return await call(start, handle, sql, params, options)
    answer = start(handle, sql, params, options, False)
    if type(answer) is not Operation:
        return answer
    result: T = await _finish(cast("Operation[T]", answer), loop)
    return result


def run[T](
    start: Callable[..., Operation[T]],
    *arguments: object,
    even_if_cancelled: bool = False,
    shielded: bool = False,
    quick: bool = False,
) -> Awaitable[T]:
    """Call ``start(*arguments)`` and return an awaitable for the operation's result.

    Nothing starts without an event loop. In trio, nothing starts in a cancelled task either, unless
    ``even_if_cancelled`` is set; with ``shielded``, such a task also waits for the result. Set
    ``quick`` if the operation usually finishes inline and the caller awaits it immediately.
    """
    if _in_trio():
        from . import _trio

        return _trio.run(start, arguments, even_if_cancelled or shielded, shielded)
    loop = _running_loop()
    operation = start(*arguments)
    return _finish(operation, loop) if quick else _deliver(operation, loop)


def _running_loop() -> asyncio.AbstractEventLoop:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise InterfaceError(
            "no asyncio or trio event loop is running, so nothing was done; call it in a "
            "coroutine, or use the synchronous quorumlite.open",
            kind="Interface",
            code="NO_EVENT_LOOP",
        ) from None


def _finish[T](operation: Operation[T], loop: asyncio.AbstractEventLoop) -> Awaitable[T]:
    return _yield_then_return(operation) if operation.done else _deliver(operation, loop)


def _deliver[T](operation: Operation[T], loop: asyncio.AbstractEventLoop) -> asyncio.Future[T]:
    future: asyncio.Future[T] = loop.create_future()
    operation.deliver(loop, future)
    # Cancellation stops a read; a write continues.
    future.add_done_callback(lambda done: operation.cancel() if done.cancelled() else None)
    return future


async def _yield_then_return[T](done: Operation[T]) -> T:
    # Yield, so that a loop of inline reads does not starve other tasks.
    await asyncio.sleep(0)
    return done.wait()
