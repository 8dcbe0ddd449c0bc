"""Reports each statement to the function of ``Node.on_statement``."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import final

from ._record import Record
from ._types import Statement

_UNTRACED = nullcontext()


@final
class StatementEvent(Record):
    """A finished statement. It has no parameters, because those may be secret."""

    sql: str
    """The text. That of a batch has each of its statements, separated by ``"; "``."""
    database: str
    """The name of the database."""
    duration: float
    """The seconds that the call took, including its waits for the write lock and other nodes."""
    error: BaseException | None
    """What the call has raised, if anything. That includes a cancellation."""


class Hook:
    """Holds the function that all databases of a node share."""

    __slots__ = ("function",)

    def __init__(self) -> None:
        self.function: Callable[[StatementEvent], object] | None = None


class Tracer:
    """Reports the statements of one database."""

    __slots__ = ("database", "hook")

    def __init__(self, hook: Hook, database: str) -> None:
        self.hook = hook
        self.database = database

    def trace(self, sql: str) -> AbstractContextManager[None]:
        """Return the context in which to run ``sql``."""
        function = self.hook.function
        return _UNTRACED if function is None else _reporting(function, sql, self.database)

    def trace_batch(self, statements: Iterable[Statement]) -> AbstractContextManager[None]:
        """As ``trace``, for the result of ``listed``."""
        if self.hook.function is None or not isinstance(statements, Iterable):
            return _UNTRACED
        return self.trace("; ".join(map(_text, statements)))


def listed(statements: Iterable[Statement]) -> Iterable[Statement]:
    """Return statements that can be iterated twice."""
    return list(statements) if isinstance(statements, Iterator) else statements


def _text(statement: object) -> str:
    # The call itself refuses a malformed statement.
    return str(statement[0] if isinstance(statement, (tuple, list)) and statement else statement)


@contextmanager
def _reporting(hook: Callable[[StatementEvent], object], sql: str, database: str) -> Iterator[None]:
    began = time.perf_counter()
    try:
        yield
    except BaseException as error:
        _report(hook, StatementEvent(sql, database, time.perf_counter() - began, error))
        raise
    _report(hook, StatementEvent(sql, database, time.perf_counter() - began, None))


def _report(hook: Callable[[StatementEvent], object], event: StatementEvent) -> None:
    # A fault in the hook must not make a committed write look like a failed one.
    try:
        hook(event)
    except Exception:
        from logging import getLogger

        getLogger("quorumlite").exception("the function of on_statement has failed")
