"""`Cursor`: runs statements of a connection and returns their rows."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from operator import attrgetter
from threading import get_ident
from typing import TYPE_CHECKING, Any

from .._errors import ProgrammingError
from .._quorumlite import plain_size, split_script
from .._standard import standard
from ._bulk import batches
from ._frames import rows_of
from ._result import (
    Converters,
    converters_of,
    declared_types,
    described,
    python_row,
    standard_cursor,
)
from ._types import adapts_plain

if TYPE_CHECKING:
    from typing_extensions import Self

    from .._quorumlite import NativeStream, TransactionResult, Tuples
    from ._connection import Connection
    from ._statement import ManyParameters, Parameters

_rows_affected = attrgetter("rows_affected")


class Cursor:
    """Runs statements and returns their rows; created by ``connection.cursor()``."""

    arraysize: int = 1
    """The default number of rows for ``fetchmany``."""
    row_factory: Callable[[Any, tuple[Any, ...]], Any] | None = None
    """Builds a row from the cursor and a tuple."""

    _connection: Connection | None = None
    _description: tuple[tuple[Any, ...], ...] | None = None
    _rows: Tuples | None = None
    # The rows after `_rows`, if the result is large.
    _stream: NativeStream | None = None
    _converters: Converters = None
    _counted: Iterable[TransactionResult] | None = None
    _last: TransactionResult | None = None
    _has_run = False
    _closed = False
    _busy = False

    def __init__(self, connection: Connection, /) -> None:
        if not hasattr(type(connection), "_read_plain"):
            raise TypeError(f"Cursor() takes a Connection, not {type(connection).__name__}")
        if self._busy:
            raise _recursive()
        if self._connection is not None:
            self._forget()
        self._connection = connection

    def _begin(self) -> Connection:
        """Check that the cursor is usable and guard it against reentrant use.

        The caller must reset `_busy`.
        """
        if self._busy:
            raise _recursive()
        connection = self._connection
        if connection is None:
            raise ProgrammingError("Base Cursor.__init__ not called.")
        if connection._session is None or connection._thread is not None:
            connection._check()
        if self._closed:
            raise ProgrammingError("Cannot operate on a closed cursor.")
        self._busy = True
        return connection

    def _forget(self) -> None:
        self._description = self._rows = self._stream = self._converters = self._counted = None

    @property
    def connection(self) -> Connection:
        """The connection that it belongs to."""
        if self._connection is None:
            raise ProgrammingError("Base Cursor.__init__ not called.")
        return self._connection

    @property
    def description(self) -> tuple[tuple[Any, ...], ...] | None:
        """A 7-tuple per column with only the name set, or ``None`` if there is no result set."""
        if self._description is None and self._rows is not None:
            self._description = described(self._rows.columns, self.connection._detect_types)
        return self._description

    @property
    def rowcount(self) -> int:
        """The rows that an INSERT, UPDATE, DELETE or REPLACE changed; otherwise -1."""
        if self._counted is None:
            return -1
        return sum(map(_rows_affected, self._counted))

    @property
    def lastrowid(self) -> int | None:
        """The connection's last inserted rowid after ``execute``."""
        if not self._has_run:
            return None
        # If this statement inserted nothing, the rowid is that of an earlier one.
        own = 0 if self._last is None else self._last.last_insert_rowid
        return own or self.connection._last_insert_rowid()

    def execute(self, sql: str, parameters: Parameters = (), /) -> Self:
        """Run one statement, beginning a transaction if ``isolation_level`` requires it."""
        connection = self._begin()
        try:
            self._description = self._rows = self._stream = self._converters = self._counted = None
            is_query = type(sql) is str and sql in connection._queries
            if is_query and (rows := connection._read_plain(sql, parameters)) is not None:
                self._rows, self._last, self._has_run = rows, None, True
                if detect_types := connection._detect_types:
                    self._converters = converters_of(
                        rows.declared_types, rows.columns, detect_types
                    )
            else:
                self._execute(connection, sql, parameters)
        finally:
            self._busy = False
        return self

    def _execute(self, connection: Connection, sql: str, values: Any) -> None:
        # Other writers wait while this runs in a transaction, so it makes few calls.
        statement = connection._cached(sql) if type(sql) is str else connection._statement(sql)
        if statement.is_blank:
            return
        result = rows = None
        if adapts_plain() or plain_size(values) is None:
            values = statement.bound(values, connection._describe)
            if type(sql) is str and sql in connection._queries:
                rows = connection._read_plain(sql, values, adapted=True)
        if rows is None:
            executor = connection._executor
            with executor.lock:
                is_open = executor.lost is None and connection._native.in_transaction
                began = not is_open and executor.begin_for(statement)
                try:
                    result, rows, self._stream = executor.execute(statement, values)
                except BaseException as error:
                    if began:
                        executor.undo_begin(error)
                    raise
        self._rows, self._last, self._has_run = rows, result, True
        if statement.changes_rows and result is not None:
            self._counted = (result,)
        elif statement.keyword in ("SELECT", "WITH") and sql not in connection._queries:
            connection._has_read(sql)
        if rows is not None and (detect_types := connection._detect_types):
            declared = declared_types(connection, statement, rows)
            self._converters = converters_of(declared, rows.columns, detect_types)

    def executemany(self, sql: str, seq_of_parameters: ManyParameters, /) -> Self:
        """Run a write once for each item of ``seq_of_parameters``.

        It also accepts a pandas or polars data frame, a pyarrow table or a NumPy array. Thousands
        of rows share one write, which is much faster than calling ``execute`` for each.

        In autocommit mode the call is atomic: after an error, no row is written. In a transaction,
        the rows before the error stay in it.
        """
        connection = self._begin()
        try:
            self._forget()
            statement = connection._statement(sql)
            if statement.only_reads(connection._describe):
                raise ProgrammingError("executemany() can only execute DML statements.")
            describe = connection._describe
            items = rows_of(seq_of_parameters, lambda: statement.names(describe))
            bound = batches(items, lambda item: statement.bound(item, describe))
            with connection._executor.lock:
                counted = connection._executor.execute_many(statement, bound)
            if statement.changes_rows:
                self._counted = counted
        finally:
            self._busy = False
        return self

    def executescript(self, sql_script: str, /) -> Self:
        """Run many statements, one after the other; an error leaves those before it done.

        An open transaction is committed first, unless ``autocommit`` was set. To load a dump,
        ``Node.execute_script`` is faster, and writes all or nothing.
        """
        connection = self._begin()
        try:
            self._forget()
            if not isinstance(sql_script, str):
                raise TypeError(f"a script must be str, not {type(sql_script).__name__}")
            sql_script.encode()
            if "\0" in sql_script:
                raise ValueError("embedded null character")
            with connection._executor.lock:
                connection._executor.begin_script()
                for sql in split_script(sql_script):
                    statement = connection._statement(sql.strip())
                    if not statement.is_blank and (
                        rest := connection._executor.execute(statement, [])[2]
                    ):
                        # A later row may raise an error.
                        for _ in connection._executor.batches(rest):
                            pass
        finally:
            self._busy = False
        return self

    def __iter__(self) -> Self:
        return self

    def _batches(self) -> Iterator[Tuples]:
        """Make each further batch the current one, and yield it."""
        if self._stream is not None:
            # The first batch has the final column names.
            _ = self.description
            for rows in self.connection._executor.batches(self._stream):
                self._rows = rows
                yield rows

    def _next_row(self) -> Any:
        """Fetch and convert a row, or raise `StopIteration`."""
        connection = self._begin()
        try:
            if self._rows is None:
                raise StopIteration
            while (values := next(self._rows, None)) is None:
                if self._stream is None:
                    raise StopIteration
                next(self._batches())
            if connection.text_factory is not str or self._converters is not None:
                values = python_row(values, connection.text_factory, self._converters)
            factory = self.row_factory
        finally:
            self._busy = False
        return values if factory is None else factory(self._cursor_for(factory), values)

    def _cursor_for(self, factory: object) -> object:
        """Return the first argument of a row factory."""
        if isinstance(factory, type) and issubclass(factory, standard.Row):
            return standard_cursor(self.description or ())
        return self

    def __next__(self) -> Any:
        connection, rows = self._connection, self._rows
        if (
            connection is not None
            and rows is not None
            and not self._busy
            and self._converters is None
            and self.row_factory is None
            and connection.text_factory is str
            # This repeats `Connection._check` to save a call per row. `_next_row` raises.
            and connection._session is not None
            and (connection._thread is None or connection._thread == get_ident())
            and (row := next(rows, None)) is not None
        ):
            return row
        return self._next_row()

    def fetchone(self) -> Any:
        """Return the next row, or ``None`` after the last one."""
        # This repeats the test of `__next__`, because another call would slow down point reads.
        connection, rows = self._connection, self._rows
        if (
            connection is None
            or rows is None
            or self._busy
            or self._stream is not None
            or self._converters is not None
            or self.row_factory is not None
            or connection.text_factory is not str
            or connection._session is None
            or (connection._thread is not None and connection._thread != get_ident())
        ):
            return next(self, None)
        return next(rows, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        """Return the next ``size`` rows, or ``arraysize``; fewer at the end."""
        most = self.arraysize if size is None else size
        # As in `sqlite3`, a size below 1 means no limit.
        return self._fetch(most if most > 0 else None)

    def fetchall(self) -> list[Any]:
        """Return the remaining rows."""
        return self._fetch(None)

    def _fetch(self, most: int | None) -> list[Any]:
        connection = self._begin()
        try:
            rows: Iterable[tuple[Any, ...]] = self._rows or ()
            if self._stream is not None:
                rows = chain(rows, chain.from_iterable(self._batches()))
            if most is not None:
                rows = islice(rows, most)
            factory, text = self.row_factory, connection.text_factory
            if text is str and self._converters is None:
                values = list(rows)
            else:
                values = [python_row(row, text, self._converters) for row in rows]
        finally:
            self._busy = False
        if factory is None or not values:
            return values
        cursor = self._cursor_for(factory)
        return [factory(cursor, row) for row in values]

    def setinputsizes(self, sizes: Any, /) -> None:
        """Do nothing: PEP 249 asks for it."""

    def setoutputsize(self, size: Any, column: Any = None, /) -> None:
        """Do nothing: PEP 249 asks for it."""

    def close(self) -> None:
        """Forget the remaining rows. Further calls do nothing."""
        if not self._closed:
            self._begin()
            # `_counted` stays, because SQLAlchemy reads rowcount after closing.
            self._description = self._rows = self._stream = self._converters = None
            self._closed, self._busy = True, False


def _recursive() -> ProgrammingError:
    return ProgrammingError("Recursive use of cursors not allowed.")
