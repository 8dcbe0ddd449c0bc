"""`Ready`: results of calls that never wait, and so are synchronous in both APIs."""

from collections.abc import Generator
from typing import Any, Self


class Ready:
    """A value that may optionally be awaited, which returns the value itself."""

    __slots__ = ()

    def __await__(self) -> Generator[Any, Any, Self]:
        yield from ()
        return self


class AwaitableStr(str, Ready):
    """A string that may optionally be awaited."""

    __slots__ = ()
