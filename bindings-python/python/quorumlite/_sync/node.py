# @generated from _async/node.py by scripts/generate_sync.py.
"""``Node``: the entry point of the synchronous API."""

import warnings
from collections.abc import Callable, Iterator
from typing import Self

from .. import _generated as core
from .. import _quorumlite
from .._errors import ClosedError
from .._fastapi import register_rows
from .._generated import LockHolder, MigrationProgress
from .._migrations import Migrations, native_migrations
from .._quorumlite import NativeNode
from .._tracing import Hook, StatementEvent, Tracer
from .cluster import ClusterMethods
from .database import Database
from .lock import Lock
from .migrations import run_migrator
from .verbs import NodeVerbs


class Node(Database, ClusterMethods, NodeVerbs):
    """A cluster member or standalone database in this process, created by ``open``.

    It has the calls that concern the cluster. It is also the ``Database`` that it was opened
    with, which is ``main`` by default, and the notes on that class apply to all its calls.
    ``with`` closes the node at the end of the block.
    """

    __slots__ = ("_dir",)
    _CREATED_BY = "quorumlite.open(dir, ...)"
    _dir: str

    @classmethod
    def _of(cls, native: NativeNode, dir: str) -> Self:
        node = cls._wrap(native)
        node._tracer = Tracer(Hook(), native.name)
        node._dir = dir.partition("?")[0] if dir.startswith("quorumlite:") else dir
        register_rows()
        return node

    def database(self, name: str) -> Database:
        """Return the database ``name``, which works until the node closes.

        See docs/guides/databases.md.

        Raises:
            ConfigError: There is no such database (``CONFIG_DATABASE_UNKNOWN``).
            UnavailableError: This node does not know the name, and cannot ask a majority.

        Examples:
            >>> _ = node.create_database("users/ann")
            >>> ann = node.database("users/ann")
            >>> _ = ann.execute("CREATE TABLE note(text TEXT)")
            >>> node.databases()
            ['main', 'users/ann']
        """
        native = _quorumlite.open_database(self._native, name).wait()
        database = Database._wrap(native, self)
        database._tracer = Tracer(self._tracer.hook, name)
        return database

    def create_database(self, name: str, migrations: Migrations = ()) -> Database:
        """Create a database on all nodes, and return it.

        Args:
            name: 1 to 200 bytes that would be a valid relative path, such as ``users/ann``.
            migrations: As for ``migrate``. They run in the transaction that creates it.

        Raises:
            ConfigError: It exists (``CONFIG_EXISTS``), or the name is invalid
                (``CONFIG_INVALID``).
            Error: A migration fails. Nothing is created.
        """
        folder, each, functions = native_migrations(migrations)
        migrator = _quorumlite.database_creator(self._native, name, folder, each)
        run_migrator(migrator, functions, self._tracer)
        return self.database(name)

    def migrate_databases(
        self,
        pattern: str,
        migrations: Migrations,
        *,
        progress: Callable[[MigrationProgress], object] | None = None,
    ) -> int:
        """Migrate all databases that match ``pattern``. Return how many had pending migrations.

        After a crash or an error, calling this again continues with those that are left.

        Args:
            pattern: Such as ``users/*``. A ``*`` stands for any text, and never matches ``main``.
            migrations: As for ``migrate``. A function finds the name in ``tx.database``.
            progress: Called on this thread after each database. An exception ends the call.

        Raises:
            Error: As for ``migrate``. If a database fails, the others are still migrated, and the
                error then names the first one.
        """
        migrated = 0

        def on_progress(now: MigrationProgress) -> None:
            nonlocal migrated
            migrated = now.migrated
            if progress is not None:
                progress(now)

        folder, each, functions = native_migrations(migrations)
        migrator = _quorumlite.databases_migrator(self._native, pattern, folder, each)
        run_migrator(migrator, functions, self._tracer, on_progress)
        return migrated

    def on_statement(self, hook: Callable[[StatementEvent], object] | None) -> None:
        """Call ``hook`` after each statement, batch, script and commit, or stop with ``None``.

        It covers this handle with its databases, transactions and sessions, and replaces any
        earlier hook. It runs in the caller's thread and context, so it must be quick. Its
        exceptions are only logged. See docs/guides/queries.md#tracing-statements.

        Examples:
            >>> node.on_statement(lambda event: print(event.database, event.sql, event.error))
            >>> rows = node.query("SELECT 1")
            main SELECT 1 None
        """
        if hook is not None and (not callable(hook)):
            raise TypeError(f"hook must be a function or None, not {type(hook).__name__}")
        self._tracer.hook.function = hook

    def lock(self, name: str, ttl: float | None = None, *, timeout: float | None = None) -> Lock:
        """Acquire a cluster-wide lock.

        Locks are not reentrant. A cancelled call holds nothing. See docs/guides/changes.md#locks.

        Args:
            name: 1 to 255 bytes.
            ttl: Seconds after the last renewal at which the lock expires; 15 by default.
            timeout: Seconds to wait for the lock.

        Raises:
            TimeoutError: The lock was not acquired in time (``TIMEOUT``).
            ConfigError: The name or the time to live is out of range (``CONFIG_INVALID``).

        Examples:
            >>> with node.lock("cleanup", ttl=30) as lock:
            ...     # The guard makes the batch fail if the lock was lost.
            ...     batch = [lock.guard, "DELETE FROM person WHERE name IS NULL"]
            ...     results = node.execute_batch(batch)
        """

        def acquire() -> Lock:
            native = _quorumlite.take_lock(self._native, name, ttl, timeout, True).wait()
            return Lock._wrap(native, self)

        return acquire()

    def try_lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> Lock | None:
        """Acquire a lock as ``lock`` does, but return ``None`` if it is already held.

        ``ttl`` and ``timeout`` are in seconds.

        Raises:
            ConfigError: The name or the time to live is out of range (``CONFIG_INVALID``).
            TimeoutError: The cluster did not answer in time.
        """
        native = _quorumlite.take_lock(self._native, name, ttl, timeout, False).wait()
        return None if native is None else Lock._wrap(native, self)

    def watch_lock(self, name: str) -> Iterator[LockHolder | None]:
        """Yield a lock's holder, then each change until the node closes.

        A holder that releases the lock quickly may be skipped.

        Raises:
            ConfigError: The name is not 1 to 255 bytes long (``CONFIG_INVALID``).
        """
        holder = self.lock_holder(name)
        while True:
            yield holder
            token = holder.token if holder else None
            try:
                fields = _quorumlite.next_lock_holder(self._native, name, token).wait()
            except ClosedError:
                return
            holder = None if fields is None else core.make_lock_holder(fields)

    def close(self) -> None:
        """Stop the node and release its directory.

        Further calls wait for the same shutdown. Handles from other calls to ``open`` on the same
        directory keep working.

        Raises:
            TimeoutError: The node closed, but its queued writes did not finish within 5 seconds
                (``TIMEOUT_MAYBE_APPLIED``).
        """
        self._native.close().wait()

    @property
    def is_owner(self) -> bool:
        """Whether this process runs the node, as opposed to calling the process that does."""
        return self._native.is_owner

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called on this handle."""
        return self._native.closed

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if not self._native.forked:
            self.close()

    def __del__(self) -> None:
        native = getattr(self, "_native", None)
        if native is not None and (not native.forked) and (not native.closed):
            message = f"unclosed {self!r}; use 'node.close()' or 'with'"
            warnings.warn(message, ResourceWarning, stacklevel=2, source=self)

    def __repr__(self) -> str:
        state = "forked" if self._native.forked else "closed" if self.closed else "open"
        return f"<quorumlite.Node {self._dir!r} ({state})>"
