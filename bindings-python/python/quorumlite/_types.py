"""Public argument and result types."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any, Literal, TypeAlias

from ._record import Record

Value: TypeAlias = int | float | str | bytes | bytearray | memoryview | None
"""A storable value. A ``bool`` is an ``int``; no other type is converted."""

Params: TypeAlias = Sequence[Value] | Mapping[str, Value] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

Statement: TypeAlias = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

# Unions of Literals and not Literals of many: stubtest wants the same at run time as in types.
TransactionMode: TypeAlias = Literal["optimistic"] | Literal["deferred"] | Literal["immediate"]
"""How a transaction handles concurrent writers."""

BackupFormat: TypeAlias = Literal["sqlite"] | Literal["sql"]
"""The format of a backup: a database file or a SQL script."""

Path: TypeAlias = str | os.PathLike[str]
"""The path of a file or a directory."""


class BackupProgress(Record):
    """The progress of a backup, passed to the ``progress`` callback of ``Node.backup``."""

    stage: str
    """``copy``, ``vacuum``, ``check``, ``dump`` or ``compress``, in this order."""
    done: int
    """Bytes of this stage that are done."""
    total: int
    """Bytes that this stage reads."""


class BackupSummary(Record):
    """The result of ``Node.backup`` or ``Node.load``."""

    index: int
    """The log index that the file's contents correspond to."""
    bytes: int
    """The file size in bytes."""
