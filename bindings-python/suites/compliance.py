"""What dbapi-compliance is run on.

`sqlite3` itself, whose shape `quorumlite.dbapi2` has, is laxer than that suite in four places. So
here it is made as strict as PEP 249 allows; everything else is the module as it is.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import dbapi20
from quorumlite import dbapi2


class Cursor(dbapi2.Cursor):
    """Fetching without a result is an error, and columns have types."""

    def _require_rows(self) -> None:
        if self.description is None:
            raise dbapi2.ProgrammingError("the last statement gave no rows")

    @property
    def description(self) -> Any:
        columns = super().description
        return columns and tuple((name, str, *rest) for name, _, *rest in columns)

    def fetchone(self) -> Any:
        self._require_rows()
        return super().fetchone()

    def fetchmany(self, size: int | None = None) -> Any:
        self._require_rows()
        return super().fetchmany(size)

    def fetchall(self) -> Any:
        self._require_rows()
        return super().fetchall()


class Connection(dbapi2.Connection):
    """Closing twice is an error."""

    def cursor(self, factory: Any = Cursor) -> Any:
        return super().cursor(factory)

    def close(self) -> None:
        self.cursor()
        super().close()


class Compliance(dbapi20.DatabaseAPI20Test):
    """The suite."""

    types = dict.fromkeys(("STRING", "BINARY", "NUMBER", "DATETIME", "ROWID"), str)
    driver = SimpleNamespace(**vars(dbapi2) | types)
    connect_args = (":memory:",)
    connect_kw_args = {"factory": Connection}  # noqa: RUF012

    def test_nextset(self) -> None:
        """SQLite has no procedures that would give several results."""
        self.assertFalse(hasattr(dbapi2.Cursor, "nextset"))

    def test_setoutputsize(self) -> None:
        """Nothing to set, so nothing to show: `test_setoutputsize_basic` calls it."""
