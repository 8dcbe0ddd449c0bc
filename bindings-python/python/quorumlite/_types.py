"""Public argument types."""

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

if TYPE_CHECKING:
    from array import array
    from datetime import date
    from uuid import UUID

Value: TypeAlias = int | float | str | bytes | bytearray | memoryview | None
"""A value that is stored as it is. A ``bool`` is an ``int``."""


class _Array(Protocol):
    """An array such as NumPy's."""

    @property
    def ndim(self) -> int: ...


if TYPE_CHECKING:
    Param: TypeAlias = Value | date | UUID | list[float] | tuple[float, ...] | array[float] | _Array
    """A value that can be bound. docs/guides/queries.md has the stored form of each type."""
else:
    # Importing these types would make importing the package slower.
    Param = Value | object

Params: TypeAlias = Sequence[Param] | Mapping[str, Param] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

Statement: TypeAlias = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

Path: TypeAlias = str | os.PathLike[str]
"""The path of a file or a directory."""
