"""`Ready`: what calls give that never wait, and are plain ones in both APIs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Generator

    from typing_extensions import Self


class Ready:
    """To await it is no mistake, among so many calls that have to be: it gives itself."""

    __slots__ = ()

    def __await__(self) -> Generator[Any, Any, Self]:
        yield from ()
        return self


class AwaitableStr(str, Ready):
    """A text that is there."""

    __slots__ = ()
