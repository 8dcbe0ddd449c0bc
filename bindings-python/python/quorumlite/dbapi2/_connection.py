"""`Connection`: a session with the API of `sqlite3.Connection`."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import lru_cache
from threading import RLock, get_ident
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast, overload

from .. import _errors as errors
from .._quorumlite import limit
from .._sync.session import Session
from . import _fork
from ._blob import Blob
from ._callbacks import Callbacks
from ._config import pragma_of
from ._cursor import Cursor
from ._database import open_database, split_options
from ._dump import dump
from ._errors import Warning as _Warning
from ._errors import closed, translated, unsupported
from ._executor import LEGACY_TRANSACTION_CONTROL, Executor
from ._statement import Statement
from ._types import adapts_plain

if TYPE_CHECKING:
    import sqlite3

    from typing_extensions import Self

    from .._async.node import AsyncNode
    from .._quorumlite import TransactionResult, Tuples
    from .._results import StatementInfo
    from .._sync.node import Node
    from ._database import Database
    from ._statement import ManyParameters, Parameters

_CursorT = TypeVar("_CursorT", bound=Cursor)

_LEVELS = ("", "DEFERRED", "IMMEDIATE", "EXCLUSIVE")
# The number of query texts remembered for the fast path.
_QUERIES = 256


class Connection:
    """A connection with the API of ``sqlite3.Connection``, created by ``connect``.

    A transaction takes the cluster's write lock at its first write. Other writers wait for it in
    order, and raise ``OperationalError`` ("database is locked") after ``timeout`` seconds.
    """

    Warning = _Warning
    Error = errors.Error
    InterfaceError = errors.InterfaceError
    DatabaseError = errors.DatabaseError
    DataError = errors.DataError
    OperationalError = errors.OperationalError
    IntegrityError = errors.IntegrityError
    InternalError = errors.InternalError
    ProgrammingError = errors.ProgrammingError
    NotSupportedError = errors.NotSupportedError

    row_factory: Callable[[Any, tuple[Any, ...]], Any] | None = None
    """Builds a row from a cursor and a tuple, such as ``Row``; new cursors inherit it."""
    text_factory: Callable[..., Any] = str
    """Converts the bytes of a TEXT value."""

    _initialized = False
    _detect_types = 0
    _session: Session | None = None
    _node: Node | AsyncNode
    _owned: Node | None = None
    _idle_at_fork = False
    # In a forked child, present until the connection has reconnected or is closed.
    _reconnect_lock: RLock | None = None
    # Known queries, which may use the fast path. This default is never changed.
    _queries: set[str] = set()  # noqa: RUF012

    def __init__(
        self,
        database: Database,
        timeout: float = 5.0,
        detect_types: int = 0,
        isolation_level: str | None = "",
        check_same_thread: bool = True,
        factory: Any = None,
        cached_statements: int = 128,
        uri: bool = False,
        *,
        autocommit: bool | int = LEGACY_TRANSACTION_CONTROL,
        **options: Any,
    ) -> None:
        if self._initialized:
            self.close()
        self._initialized = False
        isolation_level = _checked_level(isolation_level)
        autocommit = _checked_autocommit(autocommit)
        self._detect_types = detect_types
        self._thread = get_ident() if check_same_thread else None
        self._cached = lru_cache(max(cached_statements, 0))(Statement._of)
        self._queries = set()
        self.row_factory = None
        self.text_factory = str
        try:
            database, of_node, of_session = split_options(database, options)
            node, self._reopen, read_only = open_database(database, uri, of_node)
            self._owned = None if node is database else cast("Node", node)
            self._consistency = of_session["consistency"] or node._native.driver_consistency
            of_session["consistency"] = self._consistency
            self._session_options = of_session
            self._session = self._connect(node, isolation_level, autocommit)
        except errors.Error as error:
            raise translated(error) from None
        self._initialized = True
        if self._reopen is not None:
            _fork.track(self)
        if timeout != 5.0:
            self._executor.set_later("busy_timeout", int(timeout * 1000))
        if read_only:
            self._executor.set_later("query_only", "ON")
            self._executor.send_settings()
        if autocommit is False:
            self._executor.control("BEGIN")

    def _connect(
        self, node: Node | AsyncNode, isolation_level: str | None, autocommit: bool | int
    ) -> Session:
        self._node = node
        try:
            self._native = node._native.session(
                timeout=None, after=0, sqlite_defaults=True, **self._session_options
            )
        except BaseException:
            if self._owned is not None:
                self._owned.close()
            raise
        session = Session._wrap(self._native, node)
        self._callbacks = Callbacks(node._native, self._native)
        self._executor = Executor(session, self._callbacks, isolation_level, autocommit)
        return session

    def _disconnect_inherited(self) -> None:
        """Make the next call reconnect, in a forked child."""
        if self._reopen is not None:
            self._session, self._owned, self._reconnect_lock = None, None, RLock()

    def _reconnect(self) -> Session:
        """Replace an inherited session with one that has the same settings and callbacks."""
        with self._reconnect_lock or nullcontext():
            if self._session is not None:
                return self._session
            if self._reconnect_lock is None or self._reopen is None:
                raise self._no_session()
            old, callbacks = self._executor, self._callbacks
            try:
                self._owned = self._owned or self._reopen()
                session = self._connect(self._owned, old.isolation_level, old.autocommit)
                self._executor.restore(old)
                self._callbacks.restore(callbacks)
            except BaseException:
                # The next attempt needs their state.
                self._executor, self._callbacks = old, callbacks
                raise
            self._session, self._reconnect_lock = session, None
            return session

    def _check(self) -> Session:
        """Return the session, if this thread may use it."""
        session = self._session
        if session is None:
            session = self._reconnect()
        if self._thread is not None and self._thread != get_ident():
            raise errors.ProgrammingError(
                "SQLite objects created in a thread can only be used in that same thread. The "
                f"object was created in thread id {self._thread} and this is thread id "
                f"{get_ident()}."
            )
        return session

    def _check_open(self) -> Session:
        """Return the session, for the attributes that any thread may use."""
        return self._session or self._reconnect()

    def _no_session(self) -> errors.ProgrammingError:
        if self._initialized:
            return closed()
        return errors.ProgrammingError("Base Connection.__init__ not called.")

    # Used by cursors.

    def _statement(self, sql: str) -> Statement:
        return self._cached(sql) if isinstance(sql, str) else Statement._of(sql)

    def _describe(self, sql: str) -> StatementInfo:
        self._check()
        return self._executor.describe(sql)

    def _has_read(self, sql: str) -> None:
        if len(self._queries) >= _QUERIES:
            self._queries.clear()
        self._queries.add(sql)

    def _read_plain(self, sql: str, parameters: Parameters, adapted: bool = False) -> Tuples | None:
        """Try the fast path for one of `_queries`. Return ``None`` if it does not apply."""
        session = self._session
        if (
            session is None
            or (self._thread is not None and self._thread != get_ident())
            or self._executor.trace is not None
            or self._executor.lost is not None
            or self._executor.autocommit is False
            or (adapts_plain() and not adapted)
        ):
            return None
        interrupts = self._executor.interrupts
        try:
            return session._native.read_plain(sql, parameters, adapted)
        except errors.Error as error:
            if error.code == "SQL_PARAMETERS":
                return None
            raise self._executor.translated(error, interrupts) from None

    def _last_insert_rowid(self) -> int:
        return 0 if self._session is None else self._session.last_insert_rowid

    def _run(self, sql: str, values: Any = None) -> TransactionResult:
        self._check()
        with self._executor.lock:
            return self._executor.send(self._native.execute_inline, sql, values)

    # Statements.

    @overload
    def cursor(self) -> Cursor: ...
    @overload
    def cursor(self, factory: Callable[[Any], _CursorT]) -> _CursorT: ...
    def cursor(self, factory: Callable[[Any], Any] = Cursor) -> Any:
        """Make a cursor; ``factory`` is called with the connection."""
        self._check()
        cursor = factory(self)
        # Not isinstance, which an object can deceive through __class__.
        if not issubclass(type(cursor), Cursor):
            raise TypeError(f"factory must return a cursor, not {type(cursor).__name__}")
        if self.row_factory is not None:
            cursor.row_factory = self.row_factory
        return cursor

    def execute(self, sql: str, parameters: Parameters = (), /) -> Cursor:
        """Run one statement in a new cursor; see ``Cursor.execute``."""
        # A subclass may have cursors of its own, and only `Cursor.execute` looks up converters.
        if type(self) is not Connection or self._detect_types:
            return self.cursor().execute(sql, parameters)
        cursor = object.__new__(Cursor)
        cursor._connection, cursor.row_factory = self, self.row_factory
        is_query = type(sql) is str and sql in self._queries
        if not is_query or (rows := self._read_plain(sql, parameters)) is None:
            self._check()
            cursor._execute(self, sql, parameters)
        else:
            cursor._rows, cursor._has_run = rows, True
        return cursor

    def executemany(self, sql: str, parameters: ManyParameters, /) -> Cursor:
        """Run a statement many times in a new cursor; see ``Cursor.executemany``."""
        return self.cursor().executemany(sql, parameters)

    def executescript(self, sql_script: str, /) -> Cursor:
        """Run many statements in a new cursor; see ``Cursor.executescript``."""
        return self.cursor().executescript(sql_script)

    def __call__(self, sql: Any = None, /) -> Statement:
        """Check that a statement compiles."""
        self._check()
        statement = self._statement(sql)
        if not statement.is_blank:
            self._describe(sql)
        return statement

    # Transactions.

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""
        return self._check_open().in_transaction

    @property
    def isolation_level(self) -> str | None:
        """How a transaction begins before a statement that changes rows; ``None``: it does not."""
        self._check_open()
        return self._executor.isolation_level

    @isolation_level.setter
    def isolation_level(self, level: str | None) -> None:
        self._check_open()
        self._executor.isolation_level = _checked_level(level)
        if level is None:
            self._check()
            with self._executor.lock:
                self._executor.commit_for_script()

    @property
    def autocommit(self) -> bool | int:
        """``False`` keeps a transaction open, as in PEP 249. ``True`` never begins one."""
        self._check()
        return self._executor.autocommit

    @autocommit.setter
    def autocommit(self, value: bool | int) -> None:
        self._check()
        value = _checked_autocommit(value)
        with self._executor.lock:
            if value is True and self.in_transaction:
                self._executor.commit()
            elif value is False and not self.in_transaction:
                self._executor.control("BEGIN")
            self._executor.autocommit = value

    def commit(self) -> None:
        """Commit the open transaction, if there is one.

        Raises:
            IntegrityError: A deferred foreign key is violated. The transaction stays open.
            OperationalError: The transaction has ended. A repeated ``commit`` raises the same
                error; other statements run normally, with or without a ``rollback``.
        """
        self._check()
        with self._executor.lock:
            self._executor.end(commit=True)

    def rollback(self) -> None:
        """Roll back the open transaction, if there is one."""
        self._check()
        with self._executor.lock:
            self._executor.end(commit=False)

    def __enter__(self) -> Self:
        self._check()
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> Literal[False]:
        """Commit, or roll back after an exception. The connection stays open."""
        if exc_type is None:
            try:
                self.commit()
            except BaseException:
                self.rollback()
                raise
        else:
            self.rollback()
        return False

    @property
    def total_changes(self) -> int:
        """The rows that this connection has changed."""
        return self._check_open().total_changes

    # The rest.

    def close(self) -> None:
        """Roll back any open transaction, and release the node. Further calls do nothing."""
        if self._session is None and self._initialized:
            # A failed attempt to reconnect may have opened the node.
            owned, self._owned, self._reconnect_lock = self._owned, None, None
            if owned is not None and not owned._native.forked:
                owned.close()
            return
        session = self._check()
        self._callbacks.check_outside()
        forked = session._native.forked
        if not forked and self._executor.autocommit is False and session.in_transaction:
            with self._executor.lock:
                self._executor.control("ROLLBACK")
        self._session = None
        owned, self._owned = self._owned, None
        try:
            session.close()
        finally:
            # In a child of this process there is nothing to close.
            if owned is not None and not forked:
                owned.close()

    def interrupt(self) -> None:
        """Interrupt running statements, from any thread. A write may still be applied."""
        if self._session is None and self._reconnect_lock is None:
            raise self._no_session()
        self._executor.interrupt()

    def iterdump(self, *, filter: str | None = None) -> Iterator[str]:  # noqa: A002
        """Yield SQL that recreates the database. ``filter`` is a LIKE pattern for object names.

        ``Node.execute_script`` and the ``sqlite3`` shell can run the output.
        """
        self._check()
        return dump(self, filter)

    def blobopen(
        self,
        table: str,
        column: str,
        row: int,
        /,
        *,
        readonly: bool = False,
        name: str = "main",
    ) -> Blob:
        """Open a BLOB to read and write parts of it."""
        self._check()
        return Blob._of(self, (name, table, column), row, readonly)

    def set_trace_callback(self, trace_callback: Callable[[str], object] | None) -> None:
        """Call back with each statement, its parameters written into it."""
        self._check()
        self._executor.trace = trace_callback

    def _name(self, kind: str, name: str, arity: int, call: Callable[..., Any] | None) -> None:
        self._check()
        with self._executor.lock:
            self._callbacks.name(kind, name, arity, call)

    def create_function(
        self,
        name: str,
        narg: int,
        func: Callable[..., Any] | None,
        *,
        deterministic: bool = False,
    ) -> None:
        """Register a user-defined function of ``narg`` arguments (-1: any); ``None`` removes it.

        Writes may call it, and so may indexes if it is ``deterministic``; its results are
        replicated. Built-in functions cannot be overridden.
        """
        self._name("deterministic" if deterministic else "function", name, narg, func)

    def create_aggregate(self, name: str, n_arg: int, aggregate_class: Any) -> None:
        """Define an aggregate function for reads, by a class with ``step`` and ``finalize``."""
        self._name("aggregate", name, n_arg, aggregate_class)

    def create_window_function(self, name: str, num_params: int, aggregate_class: Any) -> None:
        """Define a window function for reads: its class has ``value`` and ``inverse``, too."""
        self._name("window", name, num_params, aggregate_class)

    def create_collation(self, name: str, callback: Callable[..., Any] | None, /) -> None:
        """Register a collation for reads. It returns a negative number if ``a`` precedes ``b``."""
        self._name("collation", name, 2, callback)

    def set_authorizer(self, authorizer_callback: Callable[..., Any] | None) -> None:
        """Set a callback that authorizes each action. ``SQLITE_IGNORE`` works only in reads."""
        self._check()
        with self._executor.lock:
            self._executor.send_settings()
            self._callbacks.put("authorizer", "authorizer", "", 5, authorizer_callback)

    def set_progress_handler(self, progress_handler: Callable[..., Any] | None, n: int) -> None:
        """Call the handler about every ``n`` instructions (hundreds at least); true aborts."""
        self._check()
        every = min(operator.index(n), 2**31)
        with self._executor.lock:
            self._executor.send_settings()
            self._callbacks.put(
                "progress", "progress", "", every, progress_handler if n > 0 else None
            )

    def enable_load_extension(self, enable: bool, /) -> None:
        """Allow or disallow `load_extension`. The SQL function of that name is always refused."""
        self._check()
        self._callbacks.allows_extensions = bool(enable)

    def load_extension(self, path: str, /, *, entrypoint: str | None = None) -> None:
        """Load an SQLite extension, whose functions and collations this connection's reads can use.

        sqlite-vec is built in and also works in writes, so loading it does nothing.

        Raises:
            OperationalError: Loading is not enabled, or the library cannot be loaded.
        """
        self._check()
        if not self._callbacks.allows_extensions:
            raise errors.OperationalError("not authorized", kind="Sql", code="SQLITE_ERROR")
        with self._executor.lock:
            try:
                self._callbacks.load_extension(path, entrypoint)
            except errors.Error as error:
                raise translated(error) from None

    def getlimit(self, category: int, /) -> int:
        """Return one of the ``SQLITE_LIMIT_*`` limits. They are fixed, and equal on all nodes.

        Raises:
            ProgrammingError: The category is unknown.
        """
        self._check()
        if (value := limit(category)) is None:
            raise errors.ProgrammingError("'category' is out of bounds")
        return value

    def setlimit(self, category: int, limit: int, /) -> int:
        """Raise ``NotSupportedError``."""
        raise self._unsupported("setlimit", "limits are fixed, and the same on all nodes")

    def getconfig(self, op: int, /) -> bool:
        """Return an option of this connection; see ``setconfig``."""
        return bool(self._run(f"PRAGMA {pragma_of(op)}").rows[0][0])

    def setconfig(self, op: int, enable: bool = True, /) -> None:
        """Set one of the ``SQLITE_DBCONFIG_*`` options for this connection.

        Raises:
            NotSupportedError: The option is not ``ENABLE_FKEY``, ``DQS_DML``, ``DQS_DDL`` or
                ``LEGACY_ALTER_TABLE``.
            ValueError: The option is unknown.
        """
        pragma, value = pragma_of(op), int(bool(enable))
        # Unlike `foreign_keys`, this one takes effect in a transaction.
        self._run(f"PRAGMA {'enable_fkey' if pragma == 'foreign_keys' else pragma} = {value}")
        self._executor.remember(pragma, value)

    def serialize(self, *, name: str = "main") -> bytes:
        """Return the database as the bytes of a SQLite file."""
        from . import _image

        self._check()
        return _image.serialized(self)

    def deserialize(self, data: Any, /, *, name: str = "main") -> None:
        """Load the bytes of a SQLite file into this database, which must be empty."""
        from . import _image

        self._check()
        _image.deserialize(self, data)

    def backup(
        self,
        target: Connection | sqlite3.Connection,
        *,
        pages: int = -1,
        progress: Callable[[int, int, int], object] | None = None,
        name: str = "main",
        sleep: float = 0.25,
    ) -> None:
        """Replace the contents of ``target`` with a snapshot of this database.

        The target is a connection of this module or of ``sqlite3``. For example,
        ``backup(sqlite3.connect("copy.db"))`` writes a standard SQLite file.
        """
        import sqlite3

        from . import _image

        self._check()
        if not isinstance(target, (Connection, sqlite3.Connection)):
            raise TypeError(f"the target must be a connection, not {type(target).__name__}")
        to_node = isinstance(target, Connection)
        _image.backup(self, target, pages, progress, name, sleep, to_node=to_node)

    def _unsupported(self, what: str, advice: str) -> errors.NotSupportedError:
        self._check()
        return unsupported(what, advice)


def _checked_level(level: object) -> str | None:
    if level is None:
        return None
    if not isinstance(level, str):
        raise TypeError(f"isolation_level must be str or None, not {type(level).__name__}")
    for known in _LEVELS:
        if str.upper(level) == known:
            return known
    raise ValueError("isolation_level string must be '', 'DEFERRED', 'IMMEDIATE', or 'EXCLUSIVE'")


def _checked_autocommit(value: object) -> bool | int:
    if value is True or value is False:
        return value
    if isinstance(value, int) and value == LEGACY_TRANSACTION_CONTROL:
        return value
    raise ValueError("autocommit must be True, False, or sqlite3.LEGACY_TRANSACTION_CONTROL")
