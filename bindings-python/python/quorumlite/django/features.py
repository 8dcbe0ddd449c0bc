"""`DatabaseFeatures`: the capabilities reported to Django."""

from __future__ import annotations

from django.db.backends.sqlite3 import features as sqlite3  # type: ignore[import-untyped]


class DatabaseFeatures(sqlite3.DatabaseFeatures):
    """The features of the bundled SQLite, regardless of Python's version."""

    can_alter_table_drop_column = True
    can_return_columns_from_insert = True
    can_return_rows_from_bulk_insert = True
    supports_aggregate_order_by_clause = True
    # Django 6 would size bulk operations by the limit of 32,766 parameters. Such statements can
    # exceed the limits on SQL length and write size, so keep the batch size of Django 5.
    max_query_params = 999
