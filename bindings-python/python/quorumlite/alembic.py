"""Alembic support for our dialects.

Alembic changes a column by rebuilding the table, which would delete referring rows if foreign keys
were enforced. They are therefore off during migrations and checked at the end. DDL is
transactional, so all migrations of a run share one transaction. A rebuilt table keeps its triggers.

Alembic 1.18 and later load this module automatically; before that, ``env.py`` must import it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from alembic.ddl.impl import DefaultImpl
from alembic.ddl.sqlite import SQLiteImpl
from alembic.util import CommandError
from sqlalchemy import event
from sqlalchemy.dialects.sqlite.base import SQLiteDialect

from ._rebuild import Rebuild

if TYPE_CHECKING:
    from alembic.operations.batch import ApplyBatchImpl
    from sqlalchemy import Connection, Table
    from sqlalchemy.engine import Dialect

# Alembic knows databases by their name, and not by their driver.
_of_others = DefaultImpl.get_by_dialect(SQLiteDialect())

_ENFORCED_REFERENCE = """
    SELECT s.name FROM pragma_foreign_keys, sqlite_master s, pragma_foreign_key_list(s.name) f
    WHERE foreign_keys AND s.type = 'table' AND f."table" = ? COLLATE NOCASE
"""


class QuorumliteImpl(SQLiteImpl):
    """SQLite's operations, in a transaction without foreign keys."""

    __dialect__ = "sqlite"
    transactional_ddl = True

    _changes = False
    # The temporary name of the table that is being rebuilt, and the SQL to run once it is in place.
    _rebuild: tuple[str, list[str]] | None = None

    def __new__(cls, dialect: Dialect, *arguments: Any, **options: Any) -> Any:
        """Use Alembic's previous implementation for other drivers."""
        if dialect.driver.startswith("quorumlite"):
            return super().__new__(cls)
        return _of_others(dialect, *arguments, **options)

    def start_migrations(self) -> None:
        """Begin before the version is read, so concurrent runs cannot apply a migration twice."""
        self._begin()

    def prep_table_for_batch(self, batch_impl: ApplyBatchImpl, table: Table) -> None:
        """Refuse a ``DROP TABLE`` that would change referring rows, and save the triggers."""
        self._begin()
        if self.as_sql or self.connection is None:
            return
        if child := self.connection.exec_driver_sql(_ENFORCED_REFERENCE, (table.name,)).scalar():
            raise CommandError(
                f"rebuilding {table.name} could delete rows of {child}, because foreign keys "
                "cannot be turned off in a transaction: migrate on a connection without one"
            )
        known = {index.name for index in table.indexes} | batch_impl.new_indexes.keys()
        rebuild = Rebuild(
            execute=self.connection.exec_driver_sql,
            table=table.name,
            # Alembic keeps a renamed column under its old key.
            columns={key.lower(): column.name for key, column in batch_impl.columns.items()},
            manages_index=known.__contains__,
            error=CommandError,
        )
        self._rebuild = batch_impl.temp_table_name, rebuild.statements_to_restore()

    def rename_table(self, old_table_name: str, *arguments: Any, **options: Any) -> None:
        """Rename a table. If that completes a rebuild, restore its triggers and indexes."""
        super().rename_table(old_table_name, *arguments, **options)
        if self._rebuild is None or self.connection is None:
            return
        temporary_name, statements = self._rebuild
        self._rebuild = None
        if old_table_name == temporary_name:
            for sql in statements:
                self.connection.exec_driver_sql(sql)

    def emit_begin(self) -> None:
        """Emit the SQL equivalent of ``_begin``."""
        self.static_output("PRAGMA foreign_keys = OFF;")
        super().emit_begin()

    def _exec(self, *arguments: Any, **options: Any) -> Any:
        # The last transaction may have ended with the migration before this one.
        self._begin()
        self._changes = True
        return super()._exec(*arguments, **options)

    def _begin(self) -> None:
        """Begin a transaction without foreign keys, if none is open."""
        connection = self.connection
        if self.as_sql or connection is None or _driver(connection).in_transaction:
            return
        if connection.exec_driver_sql("PRAGMA foreign_keys").scalar():
            connection.exec_driver_sql("PRAGMA foreign_keys = OFF")
            self._restore_after(connection)
        if self.transactional_ddl and _driver(connection).isolation_level is not None:
            connection.exec_driver_sql("BEGIN IMMEDIATE")

    def _restore_after(self, connection: Connection) -> None:
        """Enforce foreign keys again when the transaction has ended."""
        is_off = True

        # Both are called before it ends: so they end it.
        def commit(connection: Connection) -> None:
            if not is_off:
                return
            try:
                if self._changes:
                    _check_foreign_keys(connection)
                if _driver(connection).in_transaction:
                    connection.exec_driver_sql("COMMIT")
            finally:
                rollback(connection)

        def rollback(connection: Connection) -> None:
            nonlocal is_off
            if is_off:
                connection.connection.rollback()
                connection.connection.cursor().execute("PRAGMA foreign_keys = ON")
                is_off = self._changes = False

        event.listen(connection, "commit", commit)
        event.listen(connection, "rollback", rollback)


def _driver(connection: Connection) -> Any:
    """Return the connection of ``sqlite3`` or aiosqlite."""
    return connection.connection.driver_connection


def _check_foreign_keys(connection: Connection) -> None:
    found = connection.exec_driver_sql("PRAGMA foreign_key_check").first()
    if found is not None:
        raise CommandError(
            f"nothing was migrated: rows of {found[0]} would refer to rows that {found[2]} does "
            "not have: see PRAGMA foreign_key_check. Fix them before or in a migration, or send "
            "PRAGMA foreign_keys = OFF in env.py before context.begin_transaction() to leave them"
        )
