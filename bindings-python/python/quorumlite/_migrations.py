"""Migrations: what ``Node.migrate`` takes and gives, and the loop that calls their functions."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, final

from . import _quorumlite
from ._record import Record
from ._types import Path

if TYPE_CHECKING:
    from ._quorumlite import NativeMigrator, NativeNode


@final
class Migration(Record):
    """One numbered change of the database.

    ``work`` is a text of SQL statements, or a function that takes a transaction and may be called
    more than once; on an ``AsyncNode`` an ``async`` one. With ``foreign_keys_off`` they are off
    while it runs, and checked at its end: for rebuilding a table.
    """

    version: int
    name: str
    work: str | Callable[[Any], object]
    foreign_keys_off: bool

    def __init__(
        self,
        version: int,
        name: str,
        work: str | Callable[[Any], object],
        foreign_keys_off: bool = False,
    ) -> None:
        if isinstance(version, bool) or not isinstance(version, int):
            raise TypeError(f"version must be an int, not {type(version).__name__}")
        if not 0 <= version < 2**53:
            raise ValueError(f"version must be from 0 to 2**53 - 1, not {version}")
        if not (isinstance(work, str) or callable(work)):
            raise TypeError(f"work must be SQL or a function, not {type(work).__name__}")
        super().__init__(version, name, work, foreign_keys_off)


@final
class MigrationReport(Record):
    """What ``Node.migrate`` has found and done: versions, in rising order.

    Attributes:
        applied: Those that this call has applied.
        pending: Those that a dry run has tried and rolled back.
        present: Those that were applied before, or by somebody else meanwhile.
        newer: Those of the database that come after all of this program.
    """

    applied: tuple[int, ...]
    pending: tuple[int, ...]
    present: tuple[int, ...]
    newer: tuple[int, ...]


Migrations = Path | Iterable[Migration | tuple[int, str, str | Callable[[Any], object]]]


def start_migrator(
    node: NativeNode, migrations: Migrations, dry_run: bool, timeout: float | None
) -> tuple[NativeMigrator, dict[int, Callable[[Any], object]]]:
    """Return the native migrator, and the migrations that are functions by version."""
    if isinstance(migrations, (str, bytes, os.PathLike)):
        return _quorumlite.migrator(node, migrations, [], dry_run, timeout), {}
    each = [m if isinstance(m, Migration) else Migration(*m) for m in migrations]
    fields = [
        (m.version, m.name, m.work if isinstance(m.work, str) else None, m.foreign_keys_off)
        for m in each
    ]
    functions = {m.version: m.work for m in each if not isinstance(m.work, str)}
    return _quorumlite.migrator(node, None, fields, dry_run, timeout), functions
