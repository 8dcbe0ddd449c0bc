"""The trio support of ``_tasks``, imported only under trio."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import outcome
import trio

from ._quorumlite import Operation


class _Loop:
    """One run of trio, as native code sees it."""

    __slots__ = ("_token",)

    def __init__(self) -> None:
        self._token = trio.lowlevel.current_trio_token()

    def call_soon_threadsafe(self, callback: Callable[..., object], /, *args: Any) -> None:
        self._token.run_sync_soon(callback, *args)


class _Waiting:
    """The task that waits for one outcome."""

    __slots__ = ("_task",)

    def __init__(self) -> None:
        self._task: trio.lowlevel.Task | None = trio.lowlevel.current_task()

    def done(self) -> bool:
        return self._task is None

    def abandon(self) -> None:
        self._task = None

    def set_result(self, result: Any, /) -> None:
        self._wake(outcome.Value(result))

    def set_exception(self, exception: BaseException, /) -> None:
        self._wake(outcome.Error(exception))

    def _wake(self, result: outcome.Outcome[Any]) -> None:
        if self._task is not None:
            trio.lowlevel.reschedule(self._task, result)
            self._task = None


# One for each run, so that outcomes which are ready together wake it once.
_loop: trio.lowlevel.RunVar[_Loop] = trio.lowlevel.RunVar("quorumlite")


async def run[T](
    start: Callable[..., Operation[T] | T],
    arguments: tuple[object, ...],
    even_if_cancelled: bool,
    shielded: bool,
) -> T:
    """Start an operation, and wait for its outcome."""
    if not even_if_cancelled:
        await trio.lowlevel.checkpoint_if_cancelled()
    try:
        loop = _loop.get()
    except LookupError:
        loop = _Loop()
        _loop.set(loop)
    operation = start(*arguments)
    if not isinstance(operation, Operation):
        await trio.lowlevel.cancel_shielded_checkpoint()
        return operation
    waiting = _Waiting()
    operation.deliver(loop, waiting)

    def abort(_raise_cancel: object) -> trio.lowlevel.Abort:
        if shielded:
            return trio.lowlevel.Abort.FAILED
        waiting.abandon()
        # Ends a read; a write continues.
        operation.cancel()
        return trio.lowlevel.Abort.SUCCEEDED

    result: T = await trio.lowlevel.wait_task_rescheduled(abort)
    return result
