"""`DatabaseWrapper`: a connection, as Django wants it."""

from __future__ import annotations

import os
from collections.abc import Mapping
from itertools import chain
from typing import Any

from django.db.backends.sqlite3 import base as sqlite3  # type: ignore[import-untyped]
from django.utils.asyncio import async_unsafe  # type: ignore[import-untyped]

from .. import dbapi2 as Database  # noqa: N812
from ..dbapi2._database import OPTIONS, SESSION_OPTIONS
from . import _nodes
from .client import DatabaseClient
from .creation import DatabaseCreation
from .features import DatabaseFeatures

_DAY = 86_400.0


class CursorWrapper(Database.Cursor):
    """Takes parameters as Django writes them: ``%s`` and ``%(name)s``."""

    convert_query = sqlite3.SQLiteCursorWrapper.convert_query

    def execute(self, query: str, params: Any = None) -> Any:
        """Run one statement."""
        if params is None:
            return super().execute(query)
        names = list(params) if isinstance(params, Mapping) else None
        return super().execute(self.convert_query(query, param_names=names), params)

    def executemany(self, query: str, param_list: Any) -> Any:
        """Run one statement with each of many parameters."""
        items = iter(param_list)
        first = list(next(([item] for item in items), []))
        names = list(first[0]) if first and isinstance(first[0], Mapping) else None
        query = self.convert_query(query, param_names=names)
        return super().executemany(query, chain(first, items))


class DatabaseWrapper(sqlite3.DatabaseWrapper):
    """Django's connection to SQLite, on a node of this process."""

    Database = Database
    client_class = DatabaseClient
    creation_class = DatabaseCreation
    features_class = DatabaseFeatures
    transaction_modes = sqlite3.DatabaseWrapper.transaction_modes | {"CONCURRENT"}

    @async_unsafe
    def get_new_connection(self, conn_params: dict[str, Any]) -> Database.Connection:
        """Connect; the first connection of the process opens the node."""
        options = dict(conn_params)
        database = os.fspath(options.pop("database"))
        ours = {name: options.pop(name) for name in (OPTIONS - SESSION_OPTIONS) & options.keys()}
        if "node_timeout" in options:
            ours["timeout"] = options.pop("node_timeout")
        if self.is_in_memory_db():
            # Tests keep a transaction open throughout, also while paused in a debugger.
            options = {"idle_timeout": _DAY} | options
        is_file = database.startswith("file:") and "mode=memory" not in database
        if database == ":memory:" or is_file:
            # A private in-memory database, or a file: URI.
            connection = Database.connect(database, **options, **ours)
        else:
            connection = Database.connect(_nodes.opened(database, ours), **options)
        connection._executor.set_later("foreign_keys", "ON")
        for command in filter(None, map(str.strip, self.init_commands)):
            connection.execute(command)
        return connection

    def ensure_connection(self) -> None:
        """Connect if needed. Outside a transaction, replace a connection inherited by a fork."""
        inherited = self.connection is not None and self.connection._native.forked
        if inherited and self.autocommit and not self.in_atomic_block:
            # Django keeps the connection of an in-memory database, which cannot be reopened.
            self.close()
        super().ensure_connection()

    def create_cursor(self, name: str | None = None) -> CursorWrapper:
        """Make a cursor."""
        cursor: CursorWrapper = self.connection.cursor(factory=CursorWrapper)
        return cursor
