"""``Handle``: the base of the classes that wrap a native object."""

from typing import Any, ClassVar, Self


class Handle[Native]:
    """Wraps a native object. Applications cannot construct one directly."""

    __slots__ = ("_native", "_owner")

    __type_params__: ClassVar[tuple[Any, ...]]  # Python sets it, but stubtest does not know that.
    _CREATED_BY: ClassVar[str]
    _native: Native
    # Keeps the node or transaction alive: garbage collection would close it.
    _owner: object

    def __init__(self) -> None:
        raise TypeError(f"{type(self).__name__} objects are created by {self._CREATED_BY}")

    @classmethod
    def _wrap(cls, native: Native, owner: object = None) -> Self:
        handle = object.__new__(cls)
        handle._native = native
        handle._owner = owner
        return handle
