"""Public argument types."""

import os
from collections.abc import Mapping, Sequence
from typing import Any, Protocol
lazy from array import array
lazy from datetime import date
lazy from uuid import UUID

type Value = int | float | str | bytes | bytearray | memoryview | None
"""A value that is stored as it is. A ``bool`` is an ``int``."""


class _Array(Protocol):
    """An array such as NumPy's."""

    @property
    def ndim(self) -> int: ...


type Param = Value | date | UUID | list[float] | tuple[float, ...] | array[float] | _Array
"""A value that can be bound. docs/guides/types.md has the stored form of each type."""

type Params = Sequence[Param] | Mapping[str, Param] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

type Statement = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

type Path = str | os.PathLike[str]
"""The path of a file or a directory."""
