"""`DatabaseWrapper`: Django's connection to SQLite, on a node of this process."""

import os
from typing import Any

from django.core.exceptions import ImproperlyConfigured  # type: ignore[import-untyped]
from django.db.backends.sqlite3 import base as sqlite3  # type: ignore[import-untyped]
from django.utils.asyncio import async_unsafe  # type: ignore[import-untyped]

from .. import dbapi2
from .._async.database import AsyncDatabase
from .._driver import NODE_OPTIONS, OpenedUri, split_uri
from .._sync.database import Database
from . import _nodes
from .client import DatabaseClient
from .creation import DatabaseCreation
from .schema import DatabaseSchemaEditor


class DatabaseWrapper(sqlite3.DatabaseWrapper):
    """Django's own backend, whose ``NAME`` is a data directory."""

    client_class = DatabaseClient
    creation_class = DatabaseCreation
    SchemaEditorClass = DatabaseSchemaEditor

    def start_node(self) -> None:
        """Open the node now, so that it votes even if this server gets no requests.

        Call this in ``wsgi.py``. Unlike ``ensure_connection``, it runs no query, so it needs no
        majority after the node's first start. That matters because gunicorn stops all its workers
        if one fails to start. The node stays open until the process exits. This does nothing if
        ``NAME`` is ``:memory:``, because each connection then has a database of its own.

        Raises:
            django.db.DatabaseError: The node cannot be opened. Its cause is a ``quorumlite.Error``.
        """
        with self.wrap_database_errors:
            self._open_source(self.get_connection_params())

    @async_unsafe
    def get_new_connection(self, conn_params: dict[str, Any]) -> Any:
        """Connect; the first connection of the process opens the node."""
        source, options = self._open_source(conn_params)
        connection = dbapi2.connect(source, **options)
        # Django adds its functions and settings to the result of `sqlite3.connect`.
        return super().get_new_connection({"database": "", "factory": lambda *_, **__: connection})

    def _open_source(self, conn_params: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
        """Return the arguments of `dbapi2.connect`. Opens the node if it outlives a connection."""
        if "database" in self.settings_dict["OPTIONS"]:
            # Django would use it in place of NAME, and so open a new, empty directory.
            raise ImproperlyConfigured('choose one of the node\'s databases with the option "db"')
        options = dict(conn_params)
        name = os.fspath(options.pop("database"))
        if isinstance(options.get("db"), (Database, AsyncDatabase)):
            return options.pop("db"), options
        # A private database in memory lasts only as long as its connection.
        if name in (":memory:", "file::memory:"):
            return name, options
        directory, query = split_uri(name) if name.startswith("file:") else (name, "")
        ours = {option: options.pop(option) for option in NODE_OPTIONS & options.keys()}
        node = _nodes.opened(directory, timeout=options.pop("node_timeout", None), **ours)
        return OpenedUri(node, query), options
