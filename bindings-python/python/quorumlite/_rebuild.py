"""Keeps the triggers and indexes that Alembic would drop with a table that it rebuilds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from alembic.util import CommandError

if TYPE_CHECKING:
    from alembic.operations.batch import ApplyBatchImpl
    from sqlalchemy import Connection

_DROPPED = "_quorumlite_dropped_"
_RENAMED = "_quorumlite_renamed_"


def statements_to_restore(connection: Connection, batch: ApplyBatchImpl) -> list[str]:
    """Return the SQL that creates what ``batch`` does not, with the new names of its columns.

    Raises:
        CommandError: One of those triggers or indexes uses a column that ``batch`` drops.
    """
    if not _unknown_objects(connection, batch):
        return []
    # Only SQLite knows which words in a trigger are this table's columns, so it renames them.
    connection.exec_driver_sql("SAVEPOINT quorumlite_rebuild")
    try:
        _rename_columns(connection, batch)
        objects = _unknown_objects(connection, batch)
    finally:
        connection.exec_driver_sql("ROLLBACK TO quorumlite_rebuild")
        connection.exec_driver_sql("RELEASE quorumlite_rebuild")
    for kind, name, sql in objects:
        if _DROPPED in sql:
            raise CommandError(
                f"the {kind} {name} uses a column that the migration drops from "
                f"{batch.table.name}: drop the {kind} first, and create it again if you need it"
            )
    return [sql for _, _, sql in objects]


def _unknown_objects(connection: Connection, batch: ApplyBatchImpl) -> list[tuple[str, str, str]]:
    """Return the kind, name and SQL of the triggers and indexes that Alembic does not know."""
    known = {index.name for index in batch.table.indexes} | batch.new_indexes.keys()
    objects = connection.exec_driver_sql(
        "SELECT type, name, sql FROM sqlite_master WHERE tbl_name = ? COLLATE NOCASE "
        "AND type IN ('trigger', 'index') AND sql IS NOT NULL ORDER BY rowid",
        (batch.table.name,),
    )
    return [
        (kind, name, sql) for kind, name, sql in objects if kind != "index" or name not in known
    ]


def _rename_columns(connection: Connection, batch: ApplyBatchImpl) -> None:
    """Give the old table's columns their new names, and mark the dropped ones."""
    quote = connection.dialect.identifier_preparer.quote_identifier
    table = batch.table.name

    def rename(old: str, new: str) -> None:
        connection.exec_driver_sql(
            f"ALTER TABLE {quote(table)} RENAME COLUMN {quote(old)} TO {quote(new)}"
        )

    names = connection.exec_driver_sql("SELECT name FROM pragma_table_xinfo(?)", (table,))
    # Alembic keeps a renamed column under its old key.
    new_names = {key.lower(): column.name for key, column in batch.columns.items()}
    pending: dict[str, str] = {}
    for position, old in enumerate(names.scalars().all()):
        new = new_names.get(old.lower())
        if new is None:
            rename(old, f"{_DROPPED}{position}")
        elif new != old:
            # In two steps, because columns may swap their names.
            rename(old, f"{_RENAMED}{position}")
            pending[f"{_RENAMED}{position}"] = new
    for temporary, new in pending.items():
        rename(temporary, new)
