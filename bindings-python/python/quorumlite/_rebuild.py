"""Keeps the triggers and indexes that an ORM would drop with a table that it rebuilds."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

_DROPPED = "_quorumlite_dropped_"
_RENAMED = "_quorumlite_renamed_"


@dataclass(frozen=True)
class Rebuild:
    """A table that is about to be copied to a new one.

    Attributes:
        execute: Runs a statement with parameters on the ORM's connection, and returns its rows.
        table: The name of the table.
        columns: The new name of each column that stays, by its old name in lower case.
        manages_index: Whether the ORM itself creates or drops the index with this name.
        error: The ORM's exception for a migration that cannot run.
    """

    execute: Callable[[str, tuple[str, ...]], Iterable[Any]]
    table: str
    columns: Mapping[str, str]
    manages_index: Callable[[str], bool]
    error: type[Exception]

    def statements_to_restore(self) -> list[str]:
        """Return the SQL that creates what the ORM does not, with the new names of the columns.

        Raises:
            error: One of those triggers or indexes uses a column that is dropped.
        """
        if not self._unmanaged_objects():
            return []
        # Only SQLite knows which words in a trigger are this table's columns, so it renames them.
        self.execute("SAVEPOINT quorumlite_rebuild", ())
        try:
            self._rename_columns()
            objects = self._unmanaged_objects()
        finally:
            self.execute("ROLLBACK TO quorumlite_rebuild", ())
            self.execute("RELEASE quorumlite_rebuild", ())
        for kind, name, sql in objects:
            if _DROPPED in sql:
                raise self.error(
                    f"the {kind} {name} uses a column that the migration drops from "
                    f"{self.table}: drop the {kind} first, and create it again if you need it"
                )
        return [sql for _, _, sql in objects]

    def _unmanaged_objects(self) -> list[tuple[str, str, str]]:
        """Return the kind, name and SQL of the triggers and indexes that the ORM does not know."""
        objects = self.execute(
            "SELECT type, name, sql FROM sqlite_master WHERE tbl_name = ? COLLATE NOCASE "
            "AND type IN ('trigger', 'index') AND sql IS NOT NULL ORDER BY rowid",
            (self.table,),
        )
        return [
            (kind, name, sql)
            for kind, name, sql in objects
            if kind == "trigger" or not self.manages_index(name)
        ]

    def _rename_columns(self) -> None:
        """Give the old table's columns their new names, and mark the dropped ones."""
        rows = list(self.execute("SELECT name FROM pragma_table_xinfo(?)", (self.table,)))
        pending: dict[str, str] = {}
        for position, (old,) in enumerate(rows):
            new = self.columns.get(old.lower())
            if new is None:
                self._rename(old, f"{_DROPPED}{position}")
            elif new != old:
                # In two steps, because columns may swap their names.
                self._rename(old, f"{_RENAMED}{position}")
                pending[f"{_RENAMED}{position}"] = new
        for temporary, new in pending.items():
            self._rename(temporary, new)

    def _rename(self, old: str, new: str) -> None:
        table = _quote(self.table)
        self.execute(f"ALTER TABLE {table} RENAME COLUMN {_quote(old)} TO {_quote(new)}", ())


def _quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
