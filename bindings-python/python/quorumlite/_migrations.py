"""The argument and result types of ``Database.migrate``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from typing import Any, final

from ._record import Record
from ._types import Path


@final
class Migration(Record):
    """One numbered change to the database.

    ``work`` is a SQL script, or a function that takes a transaction and may run more than once. On
    an ``AsyncNode`` the function must be ``async``. ``foreign_keys_off`` disables foreign keys
    during the migration and checks them at its end.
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
    """The result of ``Database.migrate``: versions in ascending order.

    Attributes:
        applied: Applied by this call.
        pending: Run and rolled back by a dry run.
        present: Applied earlier, or by a concurrent caller.
        newer: In the database, and newer than all of this program's migrations.
    """

    applied: tuple[int, ...]
    pending: tuple[int, ...]
    present: tuple[int, ...]
    newer: tuple[int, ...]


Migrations = Path | Iterable[Migration | tuple[int, str, str | Callable[[Any], object]]]


NativeMigration = tuple[int, str, str | None, bool]


def native_migrations(
    migrations: Migrations,
) -> tuple[object, list[NativeMigration], dict[int, Callable[[Any], object]]]:
    """Return the folder or the list for a native migrator, and the functions by version."""
    if isinstance(migrations, (str, bytes, os.PathLike)):
        return migrations, [], {}
    each = [m if isinstance(m, Migration) else Migration(*m) for m in migrations]
    fields = [
        (m.version, m.name, m.work if isinstance(m.work, str) else None, m.foreign_keys_off)
        for m in each
    ]
    return None, fields, {m.version: m.work for m in each if not isinstance(m.work, str)}
