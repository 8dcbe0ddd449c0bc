"""SQLAlchemy's dialects for `sqlite3` and aiosqlite, on the database of a node.

create_engine("sqlite+quorumlite:///data/app")
create_engine("sqlite+quorumlite://:secret@/data/n1?listen=127.0.0.1:7001&join=127.0.0.1:7002")

The secret stands where others have a password, as SQLAlchemy keeps that out of logs.
For an open node or one of its databases, use this module's `create_engine`.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import sqlalchemy
from sqlalchemy.dialects.sqlite.aiosqlite import AsyncAdapt_aiosqlite_dbapi, SQLiteDialect_aiosqlite
from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.engine import URL, Engine
from sqlalchemy.util import asbool

from . import aio, dbapi2
from ._async.database import AsyncDatabase
from ._driver import url_options
from ._errors import ConfigError
from ._sync.database import Database

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine

_SQLITE3_OPTIONS = frozenset(
    ("cached_statements", "check_same_thread", "detect_types", "isolation_level", "timeout", "uri")
)
# The parameters of a ``file:`` URI: https://www.sqlite.org/uri.html
_URI_PARAMETERS = frozenset(("cache", "immutable", "mode", "modeof", "nolock", "psow", "vfs"))


class Dialect(SQLiteDialect_pysqlite):
    """The dialect ``sqlite+quorumlite``."""

    driver = "quorumlite"
    supports_statement_cache = True

    @classmethod
    def import_dbapi(cls) -> Any:
        """Return the module that connects."""
        return dbapi2

    @classmethod
    def get_async_dialect_cls(cls, url: URL) -> Any:
        """Return the dialect that ``create_async_engine`` uses for the same URL."""
        return AsyncDialect

    def create_connect_args(self, url: URL) -> Any:
        """Take the options of ``quorumlite.open`` out of the URL."""
        if secrets := ", ".join(url.query.keys() & {"secret", "accepted_secrets", "token"}):
            raise ConfigError(
                f"SQLAlchemy shows the options of a URL in logs: pass {secrets} in connect_args. "
                "The secret can also be the password: sqlite+quorumlite://:secret@/directory"
            )
        if url.host or url.port or url.username:
            raise ConfigError("the URL must name a local directory, without a host or user")
        names = _SQLITE3_OPTIONS
        if asbool(url.query.get("uri", False)):
            names |= _URI_PARAMETERS
        theirs = {name: value for name, value in url.query.items() if name in names}
        plain = URL.create(url.drivername, database=url.database, query=theirs)
        arguments, options = super().create_connect_args(plain)
        ours = url_options(
            "quorumlite:?" + urlencode(url.difference_update_query(theirs).query, True)
        )
        del ours["dir"]
        secret = {} if url.password is None else {"secret": str(url.password)}
        return arguments, dict(options) | ours | secret

    def is_disconnect(self, e: Any, connection: Any, cursor: Any) -> bool:
        """Also discard a connection that cannot read, as after its database was dropped."""
        cannot_read = getattr(e, "sqlite_errorname", None) == "SQLITE_IOERR_RDLOCK"
        return cannot_read or super().is_disconnect(e, connection, cursor)

    def do_commit(self, dbapi_connection: Any) -> None:
        """Commit, or roll back if that fails.

        SQLAlchemy may return the connection to its pool without a rollback. After a deferred
        foreign key violation, it would keep the write lock and pass its writes to the next user.
        """
        try:
            dbapi_connection.commit()
        except dbapi2.Error:
            with suppress(dbapi2.Error):
                dbapi_connection.rollback()
            raise


class AsyncDialect(Dialect, SQLiteDialect_aiosqlite):
    """The dialect ``sqlite+quorumlite_aio``."""

    driver = "quorumlite_aio"
    supports_statement_cache = True

    @classmethod
    def import_dbapi(cls) -> Any:
        """Return the module that connects."""
        import aiosqlite  # noqa: F401  # Its absence would show as a missing attribute.

        return AsyncAdapt_aiosqlite_dbapi(aio, dbapi2)

    def connect(self, *arguments: Any, **options: Any) -> Any:
        """Connect. SQLAlchemy discards a connection whose call is cancelled, and waits for that."""
        connection: Any = super().connect(*arguments, **options)
        connection.driver_connection.interrupts_at_once = True
        return connection


def create_engine(database: Database | AsyncDatabase, **options: Any) -> Engine:
    """Return an engine on an open node or one of its databases, which it does not close.

    ``options`` are those of ``sqlalchemy.create_engine``.
    """
    engine = sqlalchemy.create_engine(_url_of(database), **options)
    _connect_to(database, engine)
    return engine


def create_async_engine(database: Database | AsyncDatabase, **options: Any) -> AsyncEngine:
    """As ``create_engine``, for ``sqlalchemy.ext.asyncio``. It needs aiosqlite."""
    from sqlalchemy.ext import asyncio

    engine = asyncio.create_async_engine(_url_of(database), **options)
    _connect_to(database, engine.sync_engine)
    return engine


def _url_of(database: object) -> URL:
    if not isinstance(database, (Database, AsyncDatabase)):
        found = type(database).__name__
        raise TypeError(f"this takes a node or a Database, not {found}: pass a URL to SQLAlchemy")
    # The URL only makes SQLAlchemy choose the pool for a file. It must not name a directory that
    # an engine made from `engine.url` could create.
    return URL.create("sqlite+quorumlite", database=os.devnull)


def _connect_to(database: Database | AsyncDatabase, engine: Engine) -> None:
    def replace_source(dialect: Any, record: Any, arguments: list[Any], options: Any) -> None:
        arguments[0] = database

    sqlalchemy.event.listen(engine, "do_connect", replace_source)
