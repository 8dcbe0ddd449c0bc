"""Public argument types."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

Value: TypeAlias = int | float | str | bytes | bytearray | memoryview | None
"""A storable value. A ``bool`` is an ``int``; no other type is converted."""

Params: TypeAlias = Sequence[Value] | Mapping[str, Value] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

Statement: TypeAlias = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

Path: TypeAlias = str | os.PathLike[str]
"""The path of a file or a directory."""
