"""SQLAlchemy's dialect `sqlite+quorumlite`, found by its entry point.

create_engine("sqlite+quorumlite:///data/app")
create_engine("sqlite+quorumlite://:secret@/data/n1?listen=127.0.0.1:7001&join=127.0.0.1:7002")

The secret stands where others have a password, as SQLAlchemy keeps that out of logs.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import urlencode

from sqlalchemy.dialects.sqlite.pysqlite import SQLiteDialect_pysqlite
from sqlalchemy.engine import URL

from ._errors import ConfigError, Error
from .dbapi2._database import OPTIONS, SESSION_OPTIONS, url_options

# The other arguments of `connect`.
_SQLITE3_OPTIONS = frozenset(
    (
        "autocommit",
        "cached_statements",
        "check_same_thread",
        "detect_types",
        "isolation_level",
        "timeout",
        "uri",
    )
)


class Dialect(SQLiteDialect_pysqlite):
    """SQLite's dialect, on ``quorumlite.dbapi2``."""

    driver = "quorumlite"
    supports_statement_cache = True

    @classmethod
    def import_dbapi(cls) -> Any:
        """Return the module that connects."""
        from . import dbapi2

        return dbapi2

    @classmethod
    def get_async_dialect_cls(cls, url: URL) -> Any:
        """Return the dialect that ``create_async_engine`` uses for the same URL."""
        return url.set(drivername="sqlite+quorumlite_aio").get_dialect()

    def create_connect_args(self, url: URL) -> Any:
        """Take the options of ``quorumlite.open`` out of the URL."""
        if "secret" in url.query:
            raise ConfigError(
                "SQLAlchemy shows the options of a URL in logs: write the secret as its password, "
                "sqlite+quorumlite://:secret@/directory"
            )
        for name in ("accepted_secrets", "token"):
            if name in url.query:
                raise ConfigError(
                    f"SQLAlchemy shows the options of a URL in logs: pass {name} in connect_args"
                )
        ours = {
            name: value for name, value in url.query.items() if name in OPTIONS | SESSION_OPTIONS
        }
        rest = url.difference_update_query(ours).query
        unknown = sorted(set(rest) - _SQLITE3_OPTIONS)
        if unknown:
            raise ConfigError(f"the URL has an unknown option: {', '.join(unknown)}")
        plain = URL.create(url.drivername, database=url.database, query=rest)
        if url.host or url.port or url.username:
            raise ConfigError("the URL must name a local directory, without a host or user")
        arguments, options = super().create_connect_args(plain)
        secret = {} if url.password is None else {"secret": str(url.password)}
        parsed = url_options(f"quorumlite:?{urlencode(ours, doseq=True)}")
        return arguments, dict(options) | {name: parsed[name] for name in ours} | secret

    def do_commit(self, dbapi_connection: Any) -> None:
        """Commit, or roll back if that fails.

        SQLAlchemy may return the connection to its pool without a rollback. After a deferred
        foreign key violation, it would keep the write lock and pass its writes to the next user.
        """
        try:
            dbapi_connection.commit()
        except Error:
            with suppress(Error):
                dbapi_connection.rollback()
            raise

    def on_connect(self) -> Callable[[Any], None]:
        """Define no functions: `regexp` and `floor` are there, the same on all nodes."""
        return lambda connection: None
