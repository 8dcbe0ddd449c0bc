"""`Worker`: a thread that runs blocking calls in order for async tasks."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Generator
from concurrent.futures import Future as Outcome
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from threading import Lock, Thread, Timer
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeVar, final

from ._errors import UnavailableError
from ._tasks import resolve, run

if TYPE_CHECKING:
    from ._tasks import Future, Loop

_T = TypeVar("_T")

# Synchronous signals. If blocked, they would kill the process silently.
_SYNCHRONOUS_SIGNALS = {
    getattr(signal, name, None)
    for name in ("SIGSEGV", "SIGBUS", "SIGFPE", "SIGILL", "SIGTRAP", "SIGSYS", "SIGABRT")
}

# Seconds until a call that still runs is interrupted another time.
_INTERRUPT_INTERVAL = 0.05


def _start(thread: Thread) -> None:
    """Start a thread that gets no signal which the application has blocked in its own."""
    # A new thread inherits its creator's signal mask.
    before = None
    if sys.platform != "win32":
        before = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    try:
        if sys.platform != "win32":
            # Blocking may run a handler that raises: the old mask must be known by then.
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - _SYNCHRONOUS_SIGNALS)
        thread.start()
    except RuntimeError as e:
        message = f"cannot start a thread ({e}): raise the process's limit (ulimit -u)"
        raise UnavailableError(message, kind="Unavailable", code="INTERNAL_THREADS") from e
    finally:
        if before is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)


class _Item(NamedTuple):
    outcome: Outcome[Any]
    function: Callable[[], Any]
    is_last: bool


@final
class Call(Generic[_T]):
    """A call on a worker. ``run`` awaits it like a native operation."""

    __slots__ = ("_interrupt", "_outcome")

    def __init__(self, outcome: Outcome[_T], interrupt: Callable[[], None] | None) -> None:
        self._outcome = outcome
        self._interrupt = interrupt

    def deliver(self, event_loop: Loop, future: Future) -> None:
        """Have the loop set the outcome on ``future``."""

        def notify(outcome: Outcome[_T]) -> None:
            if outcome.cancelled():
                return
            error = outcome.exception()
            item = (future, None if error else outcome.result(), error)
            # A closed loop has no waiting tasks.
            with suppress(RuntimeError):
                event_loop.call_soon_threadsafe(resolve, [item])

        self._outcome.add_done_callback(notify)

    def cancel(self) -> None:
        """Interrupt the call if possible; otherwise it still runs."""
        if self._interrupt is not None and not self._outcome.cancel():
            self._interrupt()

    def __await__(self) -> Generator[Any, Any, _T]:
        return run(lambda: self).__await__()


@final
class Worker:
    """A thread of its own, from the first call until ``end``."""

    __slots__ = ("_end", "_items", "_lock", "_running", "_thread")

    def __init__(self) -> None:
        self._items: SimpleQueue[_Item] = SimpleQueue()
        self._end: Call[None] | None = None
        self._running: Outcome[Any] | None = None
        # Prevents queueing a call after the last one, and interrupting the wrong call.
        self._lock = Lock()
        self._thread: Thread | None = None

    @property
    def has_ended(self) -> bool:
        """Whether it takes no more calls."""
        return self._end is not None

    @property
    def is_forked(self) -> bool:
        """Whether the thread belongs to the parent of this forked process."""
        return not (self.has_ended or self._thread is None or self._thread.is_alive())

    def empty(self) -> bool:
        """Whether the queue is empty."""
        return self._items.empty()

    def call(
        self, function: Callable[[], _T], interrupt: Callable[[], None] | None = None
    ) -> Call[_T] | None:
        """Queue a call, or return ``None`` if the worker has ended.

        ``interrupt`` is called if the waiting task is cancelled while the call runs.
        """
        with self._lock:
            return None if self._end else self._put(function, interrupt)

    def end(self, function: Callable[[], None]) -> Call[None]:
        """Queue the last call and then stop. Further calls return the same outcome."""
        with self._lock:
            if self._end is None and self._thread is None:
                # Nothing was ever done, and there may be no thread for it now.
                outcome: Outcome[None] = Outcome()
                function()
                outcome.set_result(None)
                self._end = Call(outcome, None)
            elif self._end is None:
                self._end = self._put(function, None, is_last=True)
            return self._end

    def interrupt(self, interrupt: Callable[[], None]) -> None:
        """Apply ``interrupt`` to the running call, if there is one."""
        running = self._running
        if running is not None:
            self._interrupt(running, interrupt)

    def _put(
        self,
        function: Callable[[], _T],
        interrupt: Callable[[], None] | None,
        is_last: bool = False,
    ) -> Call[_T]:
        if self._thread is None:
            # A daemon: a connection that was left open must not keep the process from ending.
            thread = Thread(target=self._work, name="quorumlite-connection", daemon=True)
            _start(thread)
            self._thread = thread
        outcome: Outcome[_T] = Outcome()
        self._items.put(_Item(outcome, function, is_last))
        return Call(outcome, interrupt and partial(self._interrupt, outcome, interrupt))

    def _interrupt(self, outcome: Outcome[Any], interrupt: Callable[[], None]) -> None:
        with self._lock:
            if self._running is not outcome:
                return
            interrupt()
        # Repeat it: the call may not have reached its interruptible part yet.
        again = Timer(_INTERRUPT_INTERVAL, self._interrupt, (outcome, interrupt))
        again.daemon = True
        _start(again)

    def _work(self) -> None:
        is_last = False
        while not is_last:
            outcome, function, is_last = self._items.get()
            # Set this first: a caller that is too late to cancel will try to interrupt.
            self._running = outcome
            error = result = None
            is_wanted = outcome.set_running_or_notify_cancel()
            if is_wanted:
                try:
                    result = function()
                except BaseException as raised:
                    error = raised
            with self._lock:
                self._running = None
            # Release it before reporting the result, so the caller holds the last reference.
            del function
            if error is not None:
                outcome.set_exception(error)
            elif is_wanted:
                outcome.set_result(result)
            del outcome, result, error
