"""``Handle``: the base of the classes that wrap a native object."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Generic, TypeVar

if TYPE_CHECKING:
    from typing_extensions import Self

_Native = TypeVar("_Native")


class Handle(Generic[_Native]):
    """Wraps a native object. Applications cannot construct one directly."""

    __slots__ = ("_native", "_owner")

    _CREATED_BY: ClassVar[str]
    _native: _Native
    # Keeps the node or transaction alive: garbage collection would close it.
    _owner: object

    def __init__(self) -> None:
        raise TypeError(f"{type(self).__name__} objects are created by {self._CREATED_BY}")

    @classmethod
    def _wrap(cls, native: _Native, owner: object = None) -> Self:
        handle = object.__new__(cls)
        handle._native = native
        handle._owner = owner
        return handle
