"""The same API for asyncio and trio: ``await aio.open(...)`` gives an ``AsyncNode``.

**Cancelled does not mean not written.** Cancelling an ``await`` (by ``task.cancel()``,
``asyncio.timeout``, a cancel scope and the like) abandons the call; it never cuts a write in half,
and the write may still be applied. A read ends at once, here or on the leader.

``connect`` and what belongs to it has the shape of aiosqlite: see docs/python.md.
"""

from __future__ import annotations

import asyncio
import os
import warnings
from collections import deque
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Generator,
    Iterable,
    Sequence,
)
from contextlib import asynccontextmanager, suppress
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar, final

from . import _backup, _exit, _quorumlite
from ._async_lock import AsyncLock, watch
from ._async_session import AsyncSession
from ._errors import ConflictError, Error
from ._fastapi import introduce_rows
from ._lock import LockHolder, holder_of
from ._migrations import MigrationReport, migrate_async
from ._node import _describe
from ._ready import Text
from ._request import Request
from ._session import ScriptSummary
from ._stores import Backups, Restore
from ._stream import _BATCH
from ._tasks import settle
from ._types import (
    BackupProgress,
    BackupSummary,
    ContentHash,
    Event,
    Member,
    Status,
    make_members,
    make_status,
)

if TYPE_CHECKING:
    from _typeshed import SupportsRead, SupportsWrite
    from typing_extensions import Self

    from ._async_connection import Connection as Connection
    from ._async_connection import Cursor as Cursor
    from ._async_connection import connect as connect
    from ._migrations import Migrations
    from ._quorumlite import (
        NativeEvents,
        NativeNode,
        NativeQueuedWrite,
        NativeStream,
        NativeTransaction,
        Result,
        Rows,
        TransactionResult,
    )
    from ._quorumlite import Row as _Row
    from ._types import (
        BackupFormat,
        Consistency,
        Params,
        Path,
        Role,
        Statement,
        TransactionMode,
    )
    from .dbapi2 import DatabaseError as DatabaseError
    from .dbapi2 import IntegrityError as IntegrityError
    from .dbapi2 import NotSupportedError as NotSupportedError
    from .dbapi2 import OperationalError as OperationalError
    from .dbapi2 import ProgrammingError as ProgrammingError
    from .dbapi2 import Row as Row
    from .dbapi2 import Warning as Warning  # noqa: A004
    from .dbapi2 import paramstyle as paramstyle
    from .dbapi2 import register_adapter as register_adapter
    from .dbapi2 import register_converter as register_converter
    from .dbapi2 import sqlite_version as sqlite_version
    from .dbapi2 import sqlite_version_info as sqlite_version_info
else:

    def __getattr__(name: str) -> Any:
        """Import what has the shape of aiosqlite when it is asked for: few programs do."""
        if name in ("Connection", "Cursor", "connect"):
            from . import _async_connection as module
        elif name in _OF_DBAPI2:
            from . import dbapi2 as module
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(module, name)


_T = TypeVar("_T")

__all__ = [
    "AsyncEventStream",
    "AsyncLock",
    "AsyncNode",
    "AsyncQueuedWrite",
    "AsyncRowStream",
    "AsyncSession",
    "AsyncTransaction",
    "Connection",
    "Cursor",
    "connect",
    "open",
]

_OF_DBAPI2 = frozenset(
    (
        "DatabaseError",
        "IntegrityError",
        "NotSupportedError",
        "OperationalError",
        "ProgrammingError",
        "Row",
        "Warning",
        "paramstyle",
        "register_adapter",
        "register_converter",
        "sqlite_version",
        "sqlite_version_info",
    )
)


def open(
    dir: Path,
    *,
    node_id: str | None = None,
    listen: str | None = None,
    advertise: str | None = None,
    join: Sequence[str] | None = None,
    peers: Sequence[str] | None = None,
    secret: str | None = None,
    ca: Path | None = None,
    cert: Path | None = None,
    key: Path | None = None,
    insecure: bool = False,
    announce: bool = False,
    socket: bool = True,
    role: Role = "voter",
    failure_domain: str | None = None,
    voters: int | None = None,
    timeout: float | None = None,
    consistency: Consistency = "session",
    max_log_bytes: int | None = None,
    check_interval: float | None = None,
    boot: Path | None = None,
    backups: Backups | None = None,
    restore: Restore | None = None,
) -> Request[AsyncNode]:
    """Open a node; see ``quorumlite.open`` for the options and the warnings.

    ``node = await aio.open(dir)``, or ``async with aio.open(dir) as node``, which closes it again.
    """
    options = (
        dir,
        node_id,
        listen,
        advertise,
        join,
        peers,
        secret,
        ca,
        cert,
        key,
        insecure,
        announce,
        socket,
        role,
        failure_domain,
        voters,
        timeout,
        consistency,
        max_log_bytes,
        check_interval,
        boot,
        backups,
        restore,
    )

    async def opened() -> AsyncNode:
        _exit.prepare()
        return AsyncNode._of(await settle(_quorumlite.open, *options), os.fspath(dir))

    return Request(opened())


async def _given(result: object) -> object:
    return await result if isinstance(result, Awaitable) else result


@final
class AsyncRowStream:
    """The rows of ``query_stream``, for ``async for``; see ``quorumlite.RowStream``.

    Use it with ``async with``, or call ``close()``, where the loop may end before the last row.
    """

    __slots__ = ("_native", "_owner", "_rows")

    _native: NativeStream
    _owner: AsyncNode | AsyncTransaction
    _rows: deque[_Row]

    def __init__(self) -> None:
        raise TypeError("an AsyncRowStream is made by: await node.query_stream(sql)")

    @classmethod
    def _of(cls, owner: AsyncNode | AsyncTransaction, native: NativeStream) -> Self:
        stream = object.__new__(cls)
        # Without it the stream would end.
        stream._owner = owner
        stream._native = native
        stream._rows = deque()
        return stream

    @property
    def columns(self) -> tuple[str, ...]:
        """The names of the columns, in order."""
        return self._native.columns

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _Row:
        # Several tasks may share a stream: what one of them fetches is for all.
        while not self._rows:
            try:
                rows = await settle(self._native.next_rows, _BATCH)
            except asyncio.CancelledError:
                # They may have come just before: it must not go on behind rows that nobody has.
                self._native.close()
                raise
            if rows is None:
                raise StopAsyncIteration
            self._rows.extend(rows)
        return self._rows.popleft()

    def close(self) -> None:
        """End the read. Closing again is harmless."""
        self._native.close()
        self._rows.clear()

    async def aclose(self) -> None:
        """Do the same as ``close``."""
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


@final
class AsyncEventStream:
    """What happens on a node, for ``async for``; see ``quorumlite.EventStream``."""

    __slots__ = ("_native",)

    _native: NativeEvents

    def __init__(self) -> None:
        raise TypeError("an AsyncEventStream is made by node.events()")

    @classmethod
    def _of(cls, native: NativeEvents) -> Self:
        stream = object.__new__(cls)
        stream._native = native
        return stream

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        while True:
            known, fields = self._native.take()
            if fields is not None:
                return Event(**fields)
            if known:
                raise StopAsyncIteration
            # Who is cancelled here has taken nothing.
            await settle(self._native.ready)

    def close(self) -> None:
        """End the stream. Closing again is harmless."""
        self._native.close()

    async def aclose(self) -> None:
        """Do the same as ``close``."""
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


@final
class AsyncTransaction:
    """A transaction that reads, decides and writes; see ``quorumlite.Transaction``.

    It is made by ``AsyncNode.transaction``. Cancelling one of its statements rolls it back;
    cancelling its commit does not: it may still be applied.
    """

    __slots__ = ("_index", "_native", "_over")

    _native: NativeTransaction
    _over: bool
    _index: int | None

    def __init__(self) -> None:
        raise TypeError("an AsyncTransaction is made by node.transaction()")

    @classmethod
    def _of(cls, native: NativeTransaction) -> Self:
        transaction = object.__new__(cls)
        transaction._native = native
        transaction._over = False
        transaction._index = None
        return transaction

    async def query(self, sql: str, params: Params = None) -> Rows:
        """Read, with what this transaction has written."""
        return await settle(self._native.query, sql, params, quick=True)

    async def query_stream(self, sql: str, params: Params = None) -> AsyncRowStream:
        """Read a result of any size, row by row; see ``quorumlite.Transaction.query_stream``."""
        stream = await settle(self._native.query_stream, sql, params)
        return AsyncRowStream._of(self, stream)

    async def execute(self, sql: str, params: Params = None) -> TransactionResult:
        """Write; see ``quorumlite.Transaction.execute``."""
        return await settle(self._native.execute, sql, params, quick=True)

    async def execute_batch(self, statements: Iterable[Statement]) -> list[TransactionResult]:
        """Write with several statements, all or none of them."""
        return await settle(self._native.execute_batch, statements)

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Begin a block that an exception, or cancelling it, takes back by itself.

        See ``quorumlite.Transaction.savepoint``.
        """
        number = await settle(self._native.begin_savepoint)
        try:
            yield
        except BaseException:
            # Where this fails, the transaction cannot be committed.
            with suppress(Error):
                await settle(self._native.end_savepoint, number, False, shielded=True)
            raise
        if not (self._over or self._native.forked):
            await settle(self._native.end_savepoint, number, True)

    async def commit(self) -> int:
        """Commit before the end of the block; see ``quorumlite.Transaction.commit``."""
        self._over = True
        self._index = await settle(self._native.commit)
        return self._index

    async def rollback(self) -> None:
        """End the transaction without any effect. Doing so again is harmless."""
        self._over = True
        await settle(self._native.rollback, though_cancelled=True)

    @property
    def index(self) -> int | None:
        """The log index of the commit, once it has committed."""
        return self._index

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # In a forked child there is nothing to end, and what happens there goes on.
        if self._over or self._native.forked:
            return
        if exc_type is None:
            await self.commit()
        else:
            await self.rollback()


@final
class AsyncQueuedWrite:
    """A write that ``AsyncNode.enqueue`` has taken; see ``quorumlite.QueuedWrite``.

    ``await`` it for its result, or leave it: it is carried out all the same.
    """

    __slots__ = ("_native",)

    _native: NativeQueuedWrite

    def __init__(self) -> None:
        raise TypeError("an AsyncQueuedWrite is made by: await node.enqueue(sql)")

    @classmethod
    def _of(cls, native: NativeQueuedWrite) -> Self:
        write = object.__new__(cls)
        write._native = native
        return write

    async def wait(self) -> Result:
        """Wait until it is written, and return what it did, or raise why it was not written."""
        return await settle(self._native.wait)

    def __await__(self) -> Generator[Any, Any, Result]:
        return self.wait().__await__()

    @property
    def done(self) -> bool:
        """Whether ``wait`` has an answer at once."""
        return self._native.done


class AsyncNode:
    """A member of a cluster, or a standalone database, inside this process; made by ``open``.

    It may be used from several tasks, threads and event loops at once, of asyncio and of trio. Use
    it with ``async with``, or await ``close()``. What ``quorumlite.Node`` says about ``os.fork()``
    holds here too, and: **cancelled does not mean not written**.
    """

    __slots__ = ("__weakref__", "_dir", "_native")

    _native: NativeNode
    _dir: str

    def __init__(self) -> None:
        raise TypeError("an AsyncNode is made by: await quorumlite.aio.open(dir, ...)")

    @classmethod
    def _of(cls, native: NativeNode, dir: str) -> Self:
        node = object.__new__(cls)
        node._native = native
        node._dir = dir
        introduce_rows()
        return node

    async def execute(
        self,
        sql: str,
        params: Params = None,
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> Result:
        """Run one write on the cluster; see ``quorumlite.Node.execute``."""
        return await settle(self._native.execute, sql, params, timeout, key)

    async def execute_batch(
        self,
        statements: Iterable[Statement],
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> list[Result]:
        """Run several statements as one write: all or nothing.

        Each is ``"sql"`` or ``("sql", params)``; see ``quorumlite.Node.execute_batch``.
        """
        return await settle(self._native.execute_batch, statements, timeout, key)

    async def enqueue(
        self,
        sql: str,
        params: Params = None,
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> AsyncQueuedWrite:
        """Take a write into a queue; see ``quorumlite.Node.enqueue``.

        ``await`` what this gives for the result: ``await (await node.enqueue(sql))``.
        """
        native = await settle(self._native.enqueue, sql, params, timeout, key)
        return AsyncQueuedWrite._of(native)

    async def flush(self, *, timeout: float | None = None) -> None:
        """Wait until all writes that were enqueued before have their results."""
        await settle(self._native.flush, timeout)

    async def query(
        self,
        sql: str,
        params: Params = None,
        *,
        consistency: Consistency | None = None,
        max_staleness: float | None = None,
        timeout: float | None = None,
    ) -> Rows:
        """Read; see ``quorumlite.Node.query`` for the levels of consistency."""
        return await settle(
            self._native.query, sql, params, consistency, max_staleness, timeout, quick=True
        )

    async def query_stream(
        self,
        sql: str,
        params: Params = None,
        *,
        consistency: Consistency | None = None,
        max_staleness: float | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
    ) -> AsyncRowStream:
        """Read a result of any size, row by row; see ``quorumlite.Node.query_stream``."""
        stream = await settle(
            self._native.query_stream,
            sql,
            params,
            consistency,
            max_staleness,
            timeout,
            idle_timeout,
        )
        return AsyncRowStream._of(self, stream)

    def transaction(
        self,
        *,
        read_only: bool = False,
        mode: TransactionMode = "optimistic",
        consistency: Consistency | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
        total_timeout: float | None = None,
        key: str | None = None,
    ) -> AsyncTransaction:
        """Begin a transaction, for ``async with``; see ``quorumlite.Node.transaction``."""
        attempts = self._native.attempts(
            0, mode, read_only, consistency, timeout, idle_timeout, total_timeout, key
        )
        return AsyncTransaction._of(attempts.begin())

    async def run_in_transaction(
        self,
        work: Callable[[AsyncTransaction], Awaitable[_T]],
        *,
        retries: int = 10,
        read_only: bool = False,
        mode: TransactionMode = "optimistic",
        consistency: Consistency | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
        total_timeout: float | None = None,
        key: str | None = None,
    ) -> _T:
        """Await ``work(tx)`` in a transaction, and again on a conflict.

        See ``quorumlite.Node.run_in_transaction``: ``work`` may run more than once.
        """
        attempts = self._native.attempts(
            retries, mode, read_only, consistency, timeout, idle_timeout, total_timeout, key
        )
        while True:
            native = attempts.begin()
            try:
                async with AsyncTransaction._of(native) as transaction:
                    return await work(transaction)
            except ConflictError:
                if not await settle(attempts.again, native):
                    raise

    def session(
        self,
        *,
        consistency: Consistency | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
        total_timeout: float | None = None,
        after: int = 0,
    ) -> AsyncSession:
        """Open a session, for ``async with``; see ``quorumlite.Node.session``."""
        return AsyncSession._of(
            self._native.session(consistency, timeout, idle_timeout, total_timeout, after), self
        )

    async def execute_script(self, script: str, *, timeout: float | None = None) -> ScriptSummary:
        """Run many statements in one text; see ``quorumlite.Node.execute_script``."""
        return ScriptSummary(*await settle(self._native.execute_script, script, timeout))

    async def execute_script_file(
        self, path: Path, *, timeout: float | None = None
    ) -> ScriptSummary:
        """Run a script from a file of any size."""
        return ScriptSummary(*await settle(self._native.execute_script_file, path, timeout))

    async def backup(
        self,
        path: Path | SupportsWrite[bytes],
        *,
        format: BackupFormat = "sqlite",
        overwrite: bool = False,
        vacuum: bool = False,
        compress: bool = False,
        after: int = 0,
        progress: Callable[[BackupProgress], object] | None = None,
    ) -> BackupSummary:
        """Write the database of this node into a file; see ``quorumlite.Node.backup``.

        What ``write`` of a file object gives is awaited, if it can be; so is its ``drain()``, if it
        has one. One that blocks holds up the loop meanwhile.
        """
        stream = _backup.stream_of(path, "write")
        name = path if stream is None else None
        backup = self._native.backup(name, format, overwrite, vacuum, compress, after)
        try:
            while isinstance(step := _backup.take(await settle(backup.next), progress), bytes):
                while step:
                    step = _backup.rest_of(step, await _given(stream.write(step)), stream)
                if hasattr(stream, "drain"):
                    await stream.drain()
            return step
        finally:
            backup.close()

    async def load(
        self, path: Path | SupportsRead[bytes] | SupportsRead[Awaitable[bytes]]
    ) -> BackupSummary:
        """Replace the whole content by that of an SQLite file; see ``quorumlite.Node.load``.

        What ``read`` of a file object gives is awaited, if it can be.
        """
        stream = _backup.stream_of(path, "read")
        if stream is None:
            return BackupSummary(*await settle(self._native.load, path))
        upload = self._native.upload()
        try:
            while piece := _backup.checked(await _given(stream.read(_backup.PIECE))):
                await settle(upload.write, piece)
            return BackupSummary(*await settle(upload.finish))
        finally:
            upload.close()

    def status(self) -> Status:
        """Tell what this node knows about itself and its cluster; no need to await it."""
        return make_status(*self._native.status())

    def events(self) -> AsyncEventStream:
        """Follow what happens on the node and in its cluster; see ``quorumlite.Node.events``."""
        return AsyncEventStream._of(self._native.events())

    def lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> Request[AsyncLock]:
        """Take a lock of the whole cluster; see ``quorumlite.Node.lock``.

        ``async with node.lock(name) as lock``, or ``lock = await node.lock(name)``. A task that is
        cancelled while it waits holds nothing.
        """

        async def taken() -> AsyncLock:
            native = await settle(_quorumlite.take_lock, self._native, name, ttl, timeout, True)
            return AsyncLock._of(self, native)

        return Request(taken())

    async def try_lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> AsyncLock | None:
        """Take a lock as ``lock`` does, but return None where somebody else has it."""
        native = await settle(_quorumlite.take_lock, self._native, name, ttl, timeout, False)
        return None if native is None else AsyncLock._of(self, native)

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Tell who holds a lock, as fresh as a read; None where nobody does."""
        return holder_of(await settle(_quorumlite.lock_holder, self._native, name))

    def watch_lock(self, name: str) -> AsyncIterator[LockHolder | None]:
        """Give who holds a lock, and then each change; see ``quorumlite.Node.watch_lock``."""
        return watch(self, name)

    async def migrate(
        self, migrations: Migrations, *, dry_run: bool = False, timeout: float | None = None
    ) -> MigrationReport:
        """Apply migrations, whose functions are ``async``; see ``quorumlite.Node.migrate``."""
        return await migrate_async(self._native, migrations, dry_run, timeout, AsyncTransaction._of)

    def metrics_text(self) -> Text:
        """Give the figures of this node in Prometheus's text format; no need to await it."""
        return Text(self._native.metrics_text())

    async def members(self) -> list[Member]:
        """List the members of the cluster, each asked whether it answers."""
        return make_members(
            await settle(
                self._native.members,
            )
        )

    async def wait_for_leader(self, timeout: float | None = None) -> str:
        """Wait until some node leads, and return its id."""
        return await settle(self._native.wait_for_leader, timeout)

    async def transfer_leadership(self, node_id: str, *, timeout: float | None = None) -> None:
        """Hand leadership to another voter."""
        await settle(self._native.transfer_leadership, node_id, timeout)

    async def promote(self, node_id: str, *, timeout: float | None = None) -> None:
        """Give a learner a vote, once it has caught up."""
        await settle(self._native.promote, node_id, timeout)

    async def demote(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Make a voter a learner, until it is promoted again."""
        await settle(self._native.demote, node_id, force, timeout)

    async def remove_member(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Remove a member from the cluster."""
        await settle(self._native.remove_member, node_id, force, timeout)

    async def leave(self, *, force: bool = False, timeout: float | None = None) -> None:
        """Remove this node from its cluster; then close it."""
        await settle(self._native.leave, force, timeout)

    async def keep_voters(
        self,
        voters: int | None,
        *,
        replace_after: float = 30.0,
        remove_after: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Have the cluster keep so many voters; see ``quorumlite.Node.keep_voters``."""
        await settle(self._native.keep_voters, voters, replace_after, remove_after, timeout)

    async def void_command(
        self, index: int, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Take back, on all nodes, the commands at a log index that no node could apply.

        ``index`` is that of ``status().halted``. ``force`` leaves out what the other members say
        that they have applied. Returns when this node has gone on beyond it.
        """
        await settle(self._native.void_command, index, force, timeout)

    async def retry_apply(self, *, timeout: float | None = None) -> None:
        """Try the command before which this node has halted once more, on this node alone."""
        await settle(self._native.retry_apply, timeout)

    async def reset_clock(self, *, timeout: float | None = None) -> None:
        """Let ``CURRENT_TIMESTAMP`` go back to the leader's clock, which it was ahead of."""
        await settle(self._native.reset_clock, timeout)

    async def content_hash(self) -> ContentHash:
        """Hash the logical content of the local database."""
        return ContentHash(
            *await settle(
                self._native.content_hash,
            )
        )

    async def close(self) -> None:
        """Stop the node and release its directory; see ``quorumlite.Node.close``."""
        await settle(self._native.close, though_cancelled=True)

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called on this handle."""
        return self._native.closed

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # In a forked child there is nothing to close, and what happens there goes on.
        if not self._native.forked:
            await self.close()

    def __del__(self) -> None:
        # The native side closes in the background, and leaves a forked child's copy alone.
        native = getattr(self, "_native", None)
        if native is not None and not native.forked and not native.closed:
            warnings.warn(
                f"unclosed {self!r}; await close() or use it in an async with statement",
                ResourceWarning,
                stacklevel=2,
                source=self,
            )

    def __repr__(self) -> str:
        return _describe("quorumlite.aio.AsyncNode", self._native, self._dir)
