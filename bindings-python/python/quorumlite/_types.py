"""What goes into a call and what comes out of it."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any, Literal, TypeAlias

from ._record import Record

Value: TypeAlias = int | float | str | bytes | bytearray | memoryview | None
"""What can be stored. A ``bool`` is an ``int``; nothing else is guessed."""

Params: TypeAlias = Sequence[Value] | Mapping[str, Value] | None
"""A sequence binds to ``?``, a mapping to ``:name``, ``@name`` or ``$name``."""

Statement: TypeAlias = str | tuple[str] | tuple[str, Params] | list[Any]
"""A statement of a batch: ``"sql"`` or ``("sql", params)``."""

# Unions of Literals and not Literals of many: stubtest wants the same at run time as in types.
TransactionMode: TypeAlias = Literal["optimistic"] | Literal["immediate"]
"""What a transaction does about others who write at the same time."""

BackupFormat: TypeAlias = Literal["sqlite"] | Literal["sql"]
"""What a backup is: a database file, or a text of statements."""

Path: TypeAlias = str | os.PathLike[str]
"""The path of a file or a directory."""


class BackupProgress(Record):
    """How far a backup is; given to ``progress`` of ``Node.backup``."""

    stage: str
    """``copy``, ``vacuum``, ``check``, ``dump`` or ``compress``, in this order."""
    done: int
    """Bytes of this stage that are done."""
    total: int
    """Bytes that this stage reads."""


class BackupSummary(Record):
    """What a file has in it; given by ``Node.backup`` and ``Node.load``."""

    index: int
    """The log index at which that is the content: all that was written up to there."""
    bytes: int
    """Its size."""
