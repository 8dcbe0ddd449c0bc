"""`DatabaseSchemaEditor`: Django's migrations for SQLite, whose rebuilds keep triggers."""

from typing import Any

from django.db import NotSupportedError  # type: ignore[import-untyped]
from django.db.backends.sqlite3 import schema as sqlite3  # type: ignore[import-untyped]
from django.db.backends.utils import strip_quotes  # type: ignore[import-untyped]

from .._rebuild import Rebuild


class DatabaseSchemaEditor(sqlite3.DatabaseSchemaEditor):
    """Creates a table's triggers again after Django has rebuilt it."""

    def _remake_table(
        self,
        model: Any,
        create_field: Any = None,
        delete_field: Any = None,
        alter_fields: list[tuple[Any, Any]] | None = None,
    ) -> None:
        columns = _new_columns(model, create_field, delete_field, alter_fields or [])
        # `sqlmigrate` only prints the statements, and the table need not exist yet.
        triggers = [] if self.collect_sql else self._triggers(model, columns)
        super()._remake_table(model, create_field, delete_field, alter_fields)
        for sql in triggers:
            self.execute(sql, None)

    def _triggers(self, model: Any, columns: dict[str, str]) -> list[str]:
        rebuild = Rebuild(
            execute=self.connection.connection.execute,
            table=strip_quotes(model._meta.db_table),
            columns=columns,
            # Django also removes indexes by leaving them out of a rebuild.
            manages_index=lambda _: True,
            error=NotSupportedError,
        )
        with self.connection.wrap_database_errors:
            return rebuild.statements_to_restore()


def _new_columns(
    model: Any, created: Any, deleted: Any, altered: list[tuple[Any, Any]]
) -> dict[str, str]:
    """Return the new name of each column that a rebuild keeps, by its old name in lower case."""
    kept = [field for field in model._meta.local_concrete_fields if field != deleted]
    if any(field and field.primary_key for field in [created, *(new for _, new in altered)]):
        # A new primary key replaces the automatic one.
        kept = [field for field in kept if not (field.primary_key and field.auto_created)]
    columns = {field.column.lower(): field.column for field in kept}
    return columns | {old.column.lower(): new.column for old, new in altered}
