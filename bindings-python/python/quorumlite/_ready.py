"""`Ready`: results of calls that never wait, and so are synchronous in both APIs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Generator

    from typing_extensions import Self


class Ready:
    """A value that may optionally be awaited, which returns the value itself."""

    __slots__ = ()

    def __await__(self) -> Generator[Any, Any, Self]:
        yield from ()
        return self


class AwaitableStr(str, Ready):
    """A string that may optionally be awaited."""

    __slots__ = ()
