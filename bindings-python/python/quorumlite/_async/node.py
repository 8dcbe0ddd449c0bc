"""``AsyncNode``: the entry point of the asynchronous API."""

import warnings
from collections.abc import AsyncIterator, Callable
from typing import Self

from .. import _generated as core
from .. import _quorumlite
from .._errors import ClosedError
from .._fastapi import register_rows
from .._generated import LockHolder, MigrationProgress
from .._migrations import Migrations, native_migrations
from .._quorumlite import NativeNode
from .._request import Request
from .._tasks import run
from .._tracing import Hook, StatementEvent, Tracer
from .cluster import AsyncClusterMethods
from .database import AsyncDatabase
from .lock import AsyncLock
from .migrations import run_migrator
from .verbs import AsyncNodeVerbs


class AsyncNode(AsyncDatabase, AsyncClusterMethods, AsyncNodeVerbs):
    """A cluster member or standalone database in this process, created by ``open``.

    It has the calls that concern the cluster. It is also the ``AsyncDatabase`` that it was opened
    with, which is ``main`` by default, and the notes on that class apply to all its calls.
    ``async with`` closes the node at the end of the block.
    """

    __slots__ = ("_dir",)
    _CREATED_BY = "await quorumlite.aio.open(dir, ...)"

    _dir: str

    @classmethod
    def _of(cls, native: NativeNode, dir: str) -> Self:
        node = cls._wrap(native)
        node._tracer = Tracer(Hook(), native.name)
        # The options of a URL may include the secret.
        node._dir = dir.partition("?")[0] if dir.startswith("quorumlite:") else dir
        register_rows()
        return node

    async def database(self, name: str) -> AsyncDatabase:
        """Return the database ``name``, which works until the node closes.

        See docs/guides/databases.md.

        Raises:
            ConfigError: There is no such database (``CONFIG_DATABASE_UNKNOWN``).
            UnavailableError: This node does not know the name, and cannot ask a majority.

        Examples:
            >>> _ = await node.create_database("users/ann")
            >>> ann = await node.database("users/ann")
            >>> _ = await ann.execute("CREATE TABLE note(text TEXT)")
            >>> await node.databases()
            ['main', 'users/ann']
        """
        native = await run(_quorumlite.open_database, self._native, name)
        database = AsyncDatabase._wrap(native, self)
        database._tracer = Tracer(self._tracer.hook, name)
        return database

    async def create_database(self, name: str, migrations: Migrations = ()) -> AsyncDatabase:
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
        await run_migrator(migrator, functions, self._tracer)
        return await self.database(name)

    async def migrate_databases(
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
        await run_migrator(migrator, functions, self._tracer, on_progress)
        return migrated

    def on_statement(self, hook: Callable[[StatementEvent], object] | None) -> None:
        """Call ``hook`` after each statement, batch, script and commit, or stop with ``None``.

        It covers this handle with its databases, transactions and sessions, and replaces any
        earlier hook. It runs in the caller's thread and context, so it must be quick. Its
        exceptions are only logged. See docs/guides/queries.md#tracing-statements.

        Examples:
            >>> node.on_statement(lambda event: print(event.database, event.sql, event.error))
            >>> rows = await node.query("SELECT 1")
            main SELECT 1 None
        """
        if hook is not None and not callable(hook):
            raise TypeError(f"hook must be a function or None, not {type(hook).__name__}")
        self._tracer.hook.function = hook

    def lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> Request[AsyncLock]:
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
            >>> async with node.lock("cleanup", ttl=30) as lock:
            ...     # The guard makes the batch fail if the lock was lost.
            ...     batch = [lock.guard, "DELETE FROM person WHERE name IS NULL"]
            ...     results = await node.execute_batch(batch)
        """

        async def acquire() -> AsyncLock:
            native = await run(_quorumlite.take_lock, self._native, name, ttl, timeout, True)
            return AsyncLock._wrap(native, self)

        return Request(acquire())

    async def try_lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> AsyncLock | None:
        """Acquire a lock as ``lock`` does, but return ``None`` if it is already held.

        ``ttl`` and ``timeout`` are in seconds.

        Raises:
            ConfigError: The name or the time to live is out of range (``CONFIG_INVALID``).
            TimeoutError: The cluster did not answer in time.
        """
        native = await run(_quorumlite.take_lock, self._native, name, ttl, timeout, False)
        return None if native is None else AsyncLock._wrap(native, self)

    async def watch_lock(self, name: str) -> AsyncIterator[LockHolder | None]:
        """Yield a lock's holder, then each change until the node closes.

        A holder that releases the lock quickly may be skipped.

        Raises:
            ConfigError: The name is not 1 to 255 bytes long (``CONFIG_INVALID``).
        """
        holder = await self.lock_holder(name)
        while True:
            yield holder
            token = holder.token if holder else None
            try:
                fields = await run(_quorumlite.next_lock_holder, self._native, name, token)
            except ClosedError:
                return
            holder = None if fields is None else core.make_lock_holder(fields)

    async def close(self) -> None:
        """Stop the node and release its directory.

        Further calls wait for the same shutdown. Handles from other calls to ``open`` on the same
        directory keep working.

        Raises:
            TimeoutError: The node closed, but its queued writes did not finish within 5 seconds
                (``TIMEOUT_MAYBE_APPLIED``).
        """
        await run(self._native.close, even_if_cancelled=True)

    @property
    def is_owner(self) -> bool:
        """Whether this process runs the node, as opposed to calling the process that does."""
        return self._native.is_owner

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called on this handle."""
        return self._native.closed

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        # After a fork, the node belongs to the parent.
        if not self._native.forked:
            await self.close()

    def __del__(self) -> None:
        # The native object closes the node in the background.
        native = getattr(self, "_native", None)
        if native is not None and not native.forked and not native.closed:
            message = f"unclosed {self!r}; use 'await node.close()' or 'async with'"
            warnings.warn(message, ResourceWarning, stacklevel=2, source=self)

    def __repr__(self) -> str:
        state = "forked" if self._native.forked else "closed" if self.closed else "open"
        return f"<quorumlite.aio.AsyncNode {self._dir!r} ({state})>"
