"""`DatabaseWrapper`: Django's connection to SQLite, on a node of this process."""

import os
from typing import Any

from django.core.exceptions import ImproperlyConfigured  # type: ignore[import-untyped]
from django.db.backends.sqlite3 import base as sqlite3  # type: ignore[import-untyped]
from django.utils.asyncio import async_unsafe  # type: ignore[import-untyped]

from .. import dbapi2
from .._async.database import AsyncDatabase
from .._driver import NODE_OPTIONS
from .._sync.database import Database
from . import _nodes
from .client import DatabaseClient
from .creation import DatabaseCreation


class DatabaseWrapper(sqlite3.DatabaseWrapper):
    """Django's own backend, whose ``NAME`` is a data directory."""

    client_class = DatabaseClient
    creation_class = DatabaseCreation

    @async_unsafe
    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        """Connect; the first connection of the process opens the node."""
        if "database" in self.settings_dict["OPTIONS"]:
            # Django would use it in place of NAME, and so open a new, empty directory.
            raise ImproperlyConfigured('choose one of the node\'s databases with the option "db"')
        options = dict(conn_params)
        database: Any = os.fspath(options.pop("database"))
        if isinstance(options.get("db"), (Database, AsyncDatabase)):
            database = options.pop("db")
        # A private database in memory, or a file: URI, lasts only as long as its connection.
        elif database != ":memory:" and (
            not database.startswith("file:") or self.is_in_memory_db()
        ):
            ours = {name: options.pop(name) for name in NODE_OPTIONS & options.keys()}
            database = _nodes.opened(database, timeout=options.pop("node_timeout", None), **ours)
        connection = dbapi2.connect(database, **options)
        # Django adds its functions and settings to the result of `sqlite3.connect`.
        return super().get_new_connection({"database": "", "factory": lambda *_, **__: connection})
