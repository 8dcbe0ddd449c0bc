# @generated from _async/database.py by scripts/generate_sync.py.
"""``Database``: the SQL calls of the synchronous API."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Unpack, cast, overload

from .. import _generated as core
from .. import _quorumlite
from .._enclosing import check_write
from .._errors import ConflictError
from .._generated import BackupProgress, BackupSummary, ScriptSummary
from .._migrations import MigrationReport, Migrations, native_migrations
from .._quorumlite import NativeNode, Result, Row, Rows, query
from .._types import Params, Path, Statement
from .backup import load_backup, write_backup
from .feed import FeedMethods
from .migrations import run_migrator
from .outbox import Outbox
from .queue import QueuedWrite
from .session import Session
from .sql import SqlHandle
from .streams import RowStream, Watch
from .transaction import Transaction
from .verbs import DatabaseVerbs
lazy from .. import _options

if TYPE_CHECKING:
    from _typeshed import SupportsRead, SupportsWrite

    from .node import Node


@core.document_options
class Database(SqlHandle[NativeNode], FeedMethods, DatabaseVerbs):
    """One of a node's SQLite databases. An ``Node`` is also its own database ``main``.

    It is cheap to get one for each request, it needs no ``close``, and any number of threads and
    tasks may share it. Calls release the GIL while they wait.

    A write that is cancelled, is interrupted by Ctrl-C or times out **may still be applied**. A
    read stops. Timeouts default to the one given to ``open``, unless stated otherwise. Any call
    that needs the cluster may raise ``UnavailableError`` or ``TimeoutError``.

    After the node is closed, calls raise ``ClosedError``. In a child of ``os.fork()`` they raise
    ``InterfaceError``: open the directory again in the child.

    The examples assume a table ``person(id, name)`` with the row ``(1, 'ann')``, and a table
    ``account(id, balance)`` with the row ``(1, 100)``.
    """

    __slots__ = ("__weakref__",)
    _CREATED_BY = "node.database(name)"

    @property
    def name(self) -> str:
        """The name of the database, such as ``main`` or ``users/ann``."""
        return self._tracer.database

    @property
    def node(self) -> Node:
        """The node that has this database."""
        return cast("Node", self._owner or self)

    def _check_write(self) -> None:
        check_write(self._native)

    def execute(
        self, sql: str, params: Params = None, **options: Unpack[_options.WriteOptions]
    ) -> Result:
        """Run one write on the cluster and wait until it is committed.

        Any node accepts writes. A write is retried across leader changes and applied at most once.

        Args:
            sql: Exactly one SQL statement.
            params: A sequence for ``?``, or a mapping for ``:name``.

        Returns:
            ``rows_affected``, ``last_insert_rowid``, the log ``index`` and, for a RETURNING clause,
            ``rows``.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            IntegrityError: The data violates a constraint.
            ForbiddenError: The statement needs a session, as ATTACH and BEGIN do.
            BusyError: A transaction held the write lock too long, or the statement exceeds 16 MiB.
            UnavailableError: There is no leader or no quorum.
            TimeoutError: The deadline passed. ``maybe_applied`` says whether the write may still
                be applied. Retrying with the same ``key`` is safe.
            ConfigError: The key belongs to another write (``CONFIG_KEY_REUSED``), or the caller's
                own transaction holds the write lock (``CONFIG_DEADLOCK``).

        Examples:
            >>> result = node.execute("INSERT INTO person(name) VALUES (?)", ["bob"])
            >>> result.rows_affected, result.last_insert_rowid
            (1, 2)
        """
        result: Result = self._execute(sql, params, options)
        return result

    def execute_batch(
        self, statements: Iterable[Statement], **options: Unpack[_options.WriteOptions]
    ) -> list[Result]:
        """Run several statements as one atomic write, and return one result for each.

        Each statement is ``"sql"`` or ``("sql", params)``.

        Raises:
            Error: As for ``execute``. The message names the statement that failed.

        Examples:
            >>> insert = "INSERT INTO person(name) VALUES (?)"
            >>> results = node.execute_batch([(insert, ["bob"]), (insert, ["eve"])])
            >>> [result.last_insert_rowid for result in results]
            [2, 3]
        """
        return self._execute_batch(statements, options)

    def execute_many(
        self, sql: str, rows: Iterable[Params], **options: Unpack[_options.WriteOptions]
    ) -> Result:
        """Run ``sql`` once with each of ``rows`` as its parameters, as one atomic write.

        Returns:
            The total ``rows_affected``, the last ``last_insert_rowid``, and no ``rows``.

        Raises:
            Error: As for ``execute_batch``.

        Examples:
            >>> insert = "INSERT INTO person(name) VALUES (?)"
            >>> result = node.execute_many(insert, [["bob"], ["eve"]])
            >>> result.rows_affected
            2
        """
        result: Result = self._execute_many(sql, rows, options)
        return result

    def enqueue(
        self, sql: str, params: Params = None, **options: Unpack[_options.WriteOptions]
    ) -> QueuedWrite:
        """Queue a write and return without waiting for its commit.

        Queued writes are sent in groups but succeed or fail independently. Each is retried until it
        is applied, exactly once and in call order. Use ``wait()`` on the returned object for the
        result; otherwise a failure is only logged.

        The queue is in memory, so unsent writes are lost if the process dies. ``close`` drains it
        for up to 5 seconds. When it is full, this call waits up to ``timeout`` seconds for space.

        Raises:
            BusyError: The queue stayed full (16,384 writes or 16 MiB) until the timeout. The write
                was not queued.

        Examples:
            >>> for name in ["bob", "eve"]:
            ...     write = node.enqueue("INSERT INTO person(name) VALUES (?)", [name])
            >>> node.flush()
            >>> write.done
            True
        """
        write = self._native.enqueue(sql, params, options).wait()
        return QueuedWrite._wrap(write)

    @property
    def outbox(self) -> Outbox:
        """The durable outbox of the node's directory, for writes that must work offline."""
        return Outbox._wrap(self._native, self)

    @overload
    def query(
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: None = None,
        **options: Unpack[_options.QueryOptions],
    ) -> Rows: ...

    @overload
    def query[T](
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: type[T],
        **options: Unpack[_options.QueryOptions],
    ) -> list[T]: ...

    def query[T](
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: type[T] | None = None,
        **options: Unpack[_options.QueryOptions],
    ) -> Rows | list[T]:
        """Run a query and return all its rows.

        Args:
            sql: Exactly one SQL statement that does not write.
            params: A sequence for ``?``, or a mapping for ``:name``.
            row_type: A class such as a dataclass, to get a list of these: see ``Row.as_type``.

        Returns:
            A sequence of rows. Index a row by position or by column name, or unpack it.

        Raises:
            ProgrammingError: The SQL or its parameters are invalid.
            ForbiddenError: The statement writes.
            BusyError: The result exceeds 64 MiB. Use ``query_stream`` instead.
            UnavailableError: The consistency level or the staleness limit cannot be met.
            TimeoutError: The deadline passed.

        Examples:
            >>> sql = "SELECT id, name FROM person WHERE name = :name"
            >>> rows = node.query(sql, {"name": "ann"})
            >>> rows[0][0], rows[0]["name"]
            (1, 'ann')
            >>> [dict(row) for row in rows]
            [{'id': 1, 'name': 'ann'}]
        """
        if row_type is None and self._tracer.hook.function is None:
            return query(self._native, sql, params, options, True)
        rows = self._query(sql, params, options)
        return rows if row_type is None else rows.as_type(row_type)

    @overload
    def query_one(
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: None = None,
        **options: Unpack[_options.QueryOptions],
    ) -> Row | None: ...

    @overload
    def query_one[T](
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: type[T],
        **options: Unpack[_options.QueryOptions],
    ) -> T | None: ...

    def query_one[T](
        self,
        sql: str,
        params: Params = None,
        *,
        row_type: type[T] | None = None,
        **options: Unpack[_options.QueryOptions],
    ) -> Row | T | None:
        """Run a query and return its first row, or ``None`` if there is none.

        The arguments are as for ``query``. The query stops at that row.

        Raises:
            Error: As for ``query``.

        Examples:
            >>> node.query_one("SELECT * FROM person WHERE id = ?", [1])
            Row(id=1, name='ann')
        """
        row = self._query_first(sql, params, options)
        return row if row is None or row_type is None else row.as_type(row_type)

    def query_value(
        self, sql: str, params: Params = None, **options: Unpack[_options.QueryOptions]
    ) -> Any:
        """Run a query and return the first column of its first row, or ``None`` without a row.

        Raises:
            Error: As for ``query``.

        Examples:
            >>> node.query_value("SELECT count(*) FROM person")
            1
        """
        row = self._query_first(sql, params, options)
        return None if row is None else row[0]

    def query_stream(
        self, sql: str, params: Params = None, **options: Unpack[_options.ReadOptions]
    ) -> RowStream:
        """Stream a result of any size from one snapshot, in bounded memory.

        Avoid long pauses: SQLite's write-ahead log grows while a stream is open.

        Raises:
            BusyError: Too many streams are open, or this one was idle for too long.
            Error: As for ``query``.

        Examples:
            >>> with node.query_stream("SELECT name FROM person") as rows:
            ...     for row in rows:
            ...         print(row["name"])
            ann
        """
        return self._query_stream(sql, params, options)

    def watch(self, sql: str, params: Params = None) -> Watch:
        """Start a live query.

        It yields the current result, and then a new one whenever a write on any node changes it. A
        slow consumer gets only the newest result. The arguments are as for ``query``. See
        docs/guides/changes.md#live-queries.

        Raises:
            ProgrammingError: The query is invalid, or becomes invalid after a schema change.
            ForbiddenError: The statement writes.
            ClosedError: The node closes during the iteration.

        Examples:
            >>> for rows in node.watch("SELECT name FROM person"):
            ...     print([row["name"] for row in rows])
            ...     break  # Otherwise the loop waits for the next change.
            ['ann']
        """

        def start() -> Watch:
            native = _quorumlite.open_watch(self._native, sql, params).wait()
            return Watch._wrap(native, self)

        return start()

    def transaction(self, **options: Unpack[_options.TransactionOptions]) -> Transaction:
        """Begin an interactive transaction. It holds no resources before its first statement.

        The ``with`` block commits at its end, or rolls back on an exception. By default
        its first statement waits for the write lock, so concurrent transactions do not conflict.
        Pass ``read_only=True`` if it only reads.

        Raises:
            ConflictError: A failover, or another write in the optimistic mode, has undone it.
                ``run_in_transaction`` would retry.
            ConfigError: The caller's own transaction holds the write lock (``CONFIG_DEADLOCK``).
            TimeoutError: The deadline passed. ``maybe_applied`` says whether the commit may
                still be applied.

        Examples:
            >>> with node.transaction() as tx:
            ...     [(balance,)] = tx.query("SELECT balance FROM account WHERE id = 1")
            ...     update = "UPDATE account SET balance = ? WHERE id = 1"
            ...     result = tx.execute(update, [balance - 30])
            >>> result.rows_affected
            1
        """
        if not options.get("read_only"):
            self._check_write()
        return Transaction._of(self._native.transaction(options), self._tracer)

    def run_in_transaction[T](
        self,
        work: Callable[[Transaction], T],
        *,
        retries: int = 10,
        **options: Unpack[_options.TransactionOptions],
    ) -> T:
        """Run ``work(tx)`` in a transaction, commit, and return its result.

        **``work`` may run more than once**, so its other side effects must be safe to repeat. A
        conflict is retried up to ``retries`` times. Any other exception rolls back.

        Raises:
            ConflictError: The last attempt also conflicted. Nothing was applied.
            TimeoutError: The deadline passed. ``maybe_applied`` says whether the commit may
                still be applied.
            AlreadyCommittedError: A transaction with this ``key`` has already committed.

        Examples:
            >>> def withdraw(tx):
            ...     [(balance,)] = tx.query("SELECT balance FROM account WHERE id = 1")
            ...     tx.execute("UPDATE account SET balance = ? WHERE id = 1", [balance - 30])
            ...     return balance - 30
            >>> node.run_in_transaction(withdraw)
            70
        """
        if not options.get("read_only"):
            self._check_write()
        attempts = self._native.attempts({"retries": retries, **options})
        while True:
            native = attempts.begin()
            try:
                with Transaction._of(native, self._tracer) as transaction:
                    return _completed(work(transaction))
            except ConflictError:
                if not attempts.prepare_retry(native).wait():
                    raise

    def session(self, **options: Unpack[_options.SessionOptions]) -> Session:
        """Open a SQLite-style connection that accepts BEGIN and COMMIT as SQL.

        Examples:
            >>> with node.session() as session:
            ...     _ = session.execute("BEGIN")
            ...     _ = session.execute("INSERT INTO person(name) VALUES (?)", ["bob"])
            ...     _ = session.execute("COMMIT")
            ...     print(session.last_insert_rowid)
            2
        """
        session = Session._wrap(self._native.session(options), self)
        session._tracer = self._tracer
        return session

    def execute_script(self, script: str, *, timeout: float | None = None) -> ScriptSummary:
        """Run a SQL script, such as the output of ``.dump``.

        A script without BEGIN and COMMIT is one transaction. ``timeout`` is in seconds per write,
        60 by default.

        Raises:
            ProgrammingError: The script is invalid or ends inside a transaction.
            Error: As for ``execute``. The message names the line.

        Examples:
            >>> script = "CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');"
            >>> summary = node.execute_script(script)
            >>> summary.statements, summary.rows_affected
            (2, 1)
        """
        with self._tracer.trace(script):
            self._check_write()
            fields = self._native.execute_script(script, {"timeout": timeout}).wait()
        return core.make_script_summary(fields)

    def execute_script_file(self, path: Path, *, timeout: float | None = None) -> ScriptSummary:
        """Run a script from a file of any size, as ``execute_script`` does.

        ``timeout`` is in seconds per write, 60 by default.

        Raises:
            OSError: The file cannot be opened.
            Error: As for ``execute_script``.
        """
        self._check_write()
        fields = self._native.execute_script_file(path, {"timeout": timeout}).wait()
        return core.make_script_summary(fields)

    def backup(
        self,
        path: Path | SupportsWrite[bytes],
        *,
        progress: Callable[[BackupProgress], object] | None = None,
        **options: Unpack[_options.BackupOptions],
    ) -> BackupSummary:
        """Write an online backup of this database.

        The backup is one snapshot that by default includes every acknowledged write. The file
        appears only once it is complete and verified. If the node has several databases, call this
        on ``node.database(name)``, also for ``main``.

        Args:
            path: A file in an existing directory other than a node's, or a binary file object. For
                a file object, the backup is first staged and verified in the data directory; the
                object is neither flushed nor closed. The ``aio`` API also accepts an awaitable
                ``write``, and calls ``drain`` if there is one.
            progress: Called periodically on this thread. An exception aborts the backup.

        Raises:
            ConfigError: The file exists without ``overwrite``, or cannot be created.
            UnavailableError: There is no majority, or the disk is full or has failed.
            CorruptionError: The local database is damaged.

        Examples:
            >>> summary = node.backup("backup.db", overwrite=True)
            >>> summary.bytes > 0
            True
        """
        return write_backup(self._native, path, options, progress)

    def load(self, path: Path | SupportsRead[bytes], *, key: str | None = None) -> BackupSummary:
        """Replace the database on all nodes with the contents of a SQLite file.

        It is one transaction. Until it commits, readers see the old contents and writers wait.

        Args:
            path: A backup or any SQLite database, optionally gzipped; it is not modified. A binary
                file object is read to its end first.
            key: The key of an encrypted backup. With it, any other file is refused.

        Raises:
            ConfigError: The file is unreadable or damaged, or has another key (``CONFIG_LOAD``).
            Error: As for ``execute``.

        Examples:
            >>> saved = node.backup("backup.db")
            >>> deleted = node.execute("DELETE FROM person")
            >>> loaded = node.load("backup.db")
            >>> len(node.query("SELECT * FROM person"))
            1
        """
        self._check_write()
        return load_backup(self._native, path, key)

    def migrate(
        self, migrations: Migrations, *, dry_run: bool = False, timeout: float | None = None
    ) -> MigrationReport:
        """Apply pending migrations. See docs/guides/databases.md#migrations.

        Each migration is atomic and is applied once per cluster, even with concurrent callers. On
        return, this node reads the new schema.

        Args:
            migrations: A folder of files such as ``0001_people.sql``, or a list of ``Migration``
                objects or ``(version, name, SQL or synchronous function)`` tuples.
            dry_run: Run the pending migrations in one local transaction, then roll back.
            timeout: Seconds for each migration, and for waiting on another caller. By default a
                migration runs as long as it makes progress, and the wait ends after 600 seconds.

        Raises:
            ConfigError: The migrations are unreadable, an applied one was changed or removed, or a
                new one precedes an applied one.
            TimeoutError: Another caller is still migrating (``TIMEOUT``).
            Error: A migration fails. Earlier ones stay applied, and retrying is safe.

        Examples:
            >>> report = node.migrate([
            ...     (1, "notes", "CREATE TABLE note(id INTEGER PRIMARY KEY)"),
            ...     (2, "body", "ALTER TABLE note ADD COLUMN body TEXT"),
            ... ])
            >>> report.applied
            (1, 2)
        """
        self._check_write()
        folder, each, functions = native_migrations(migrations)
        migrator = _quorumlite.migrator(self._native, folder, each, dry_run, timeout)
        return run_migrator(migrator, functions, self._tracer)

    def __repr__(self) -> str:
        return f"<quorumlite.Database {self.name!r}>"


def _completed[T](result: T) -> T:
    """Refuse a coroutine, because the transaction would commit without its statements."""
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError(
            "the function has returned a coroutine that was not awaited: use quorumlite.aio for it"
        )
    return result
