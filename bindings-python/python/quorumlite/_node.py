"""The synchronous API: ``open`` and ``Node``."""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, TypeVar, final

from . import _backup, _exit, _quorumlite
from ._errors import ConflictError
from ._fastapi import introduce_rows
from ._lock import Lock, LockHolder, holder_of, watch
from ._migrations import MigrationReport, migrate
from ._session import ScriptSummary, Session
from ._stores import Backups, Restore
from ._stream import RowStream
from ._transaction import Transaction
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

    from ._migrations import Migrations
    from ._quorumlite import (
        NativeEvents,
        NativeNode,
        NativeQueuedWrite,
        Result,
        Rows,
    )
    from ._types import (
        BackupFormat,
        Consistency,
        Params,
        Path,
        Role,
        Statement,
        TransactionMode,
    )

_T = TypeVar("_T")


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
) -> Node:
    """Open a node in the data directory ``dir``, which is created if it does not exist.

    Without ``listen`` the node is standalone: a replicated log of one, and no network at all.
    Opening a directory that is open in this process already gives another handle on the same node.

    While the node is open, another SQLite, Python's own ``sqlite3`` included, finds the database
    file inside the directory locked and leaves it alone: read through the node.

    Args:
        dir: The data directory. Two processes never share one.
        node_id: The name of this node in its cluster, 1 to 64 of ``a-z A-Z 0-9 . _ -``. By default
            it is made once and kept in the directory.
        listen: The address, ``"host:port"``, to listen at for other nodes.
        advertise: The address at which other nodes reach this one; by default ``listen``.
        join: Addresses of members of the cluster to join. Joining again is harmless; an empty
            directory with a ``join`` list never starts a cluster of its own.
        peers: The addresses of all first nodes of the cluster, this one's too: the same list on
            each of them. They may start in any order, and a new cluster begins once all have met.
        secret: A secret that all nodes share; it encrypts and authenticates their connections.
        ca: PEM file of the authority that signed every node's certificate; with ``cert`` and
            ``key``, instead of ``secret``.
        cert: PEM file of this node's certificate chain.
        key: PEM file of this node's private key.
        insecure: Allow plain TCP beyond loopback. Anyone who reaches the port can read and write.
        announce: Say on the local network (multicast DNS) where this node is. Others find it there
            with ``"_quorumlite._tcp.local"`` in ``join``. Needs ``secret``, or ``ca``, ``cert`` and
            ``key``, which decide who belongs to the cluster.
        socket: Let the command line tool attach to the running node, through a socket in its
            directory that only this user can use.
        role: ``"voter"``, or ``"learner"`` for a copy that does not vote.
        failure_domain: A label for what fails together with this node: its machine, rack or zone.
            A cluster that keeps its voters by itself spreads them over the labels.
        voters: How many members vote in the cluster that this node begins (3, 5, 7 or 9); others
            wait as learners. By default all vote that are opened as voters. Changes nothing where
            the cluster is there already: ``keep_voters`` does.
        timeout: Seconds that ``open`` waits until the node has joined and can serve, and the
            default deadline of every call; 10 by default.
        consistency: The level of reads that do not name one.
        max_log_bytes: How large the Raft log may grow before its applied and durable part is
            purged; 32 MiB by default.
        check_interval: How often, in seconds, this node has all replicas hash their content and
            compare while it leads (at least 1); by default never. ``Status.divergence`` says what
            was found.
        boot: An SQLite file, such as a backup, with whose content an empty directory begins: a
            standalone database, or a new cluster, whose other members join this node. A directory
            that has a database already stays as it is.
        backups: Has the cluster backed up to an object store or a folder while this node leads:
            give it to every voter. ``Status.backup_error`` and events say what fails.
        restore: Backups with whose content an empty directory begins, as with ``boot``.

    Raises:
        ConfigError: An option is wrong, or options contradict each other.
        TimeoutError: The node could not join or find a leader in time.
        Error: The directory cannot be used; the message says why.
    """
    _exit.prepare()
    operation = _quorumlite.open(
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
    return Node._of(operation.wait(), os.fspath(dir))


@final
class EventStream:
    """What happens on a node: an iterator that waits, and a context manager that closes it.

    It keeps 256 events for who does not come for them; of more it loses the oldest, and says how
    many, with an event of the kind ``missed``. It ends when it is closed, and with its node.
    """

    __slots__ = ("_native",)

    _native: NativeEvents

    def __init__(self) -> None:
        raise TypeError("an EventStream is made by node.events()")

    @classmethod
    def _of(cls, native: NativeEvents) -> Self:
        stream = object.__new__(cls)
        stream._native = native
        return stream

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        while True:
            known, fields = self._native.take()
            if fields is not None:
                return Event(**fields)
            if known:
                raise StopIteration
            self._native.ready().wait()

    def close(self) -> None:
        """End the stream, from any thread. Closing again is harmless."""
        self._native.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


@final
class QueuedWrite:
    """A write that ``Node.enqueue`` has taken; it is carried out whether this is kept or not."""

    __slots__ = ("_native",)

    _native: NativeQueuedWrite

    def __init__(self) -> None:
        raise TypeError("a QueuedWrite is made by node.enqueue(sql)")

    @classmethod
    def _of(cls, native: NativeQueuedWrite) -> Self:
        write = object.__new__(cls)
        write._native = native
        return write

    def wait(self) -> Result:
        """Wait until it is written, and return what it did, or raise why it was not written.

        It may be asked again.
        """
        return self._native.wait().wait()

    @property
    def done(self) -> bool:
        """Whether ``wait`` has an answer at once."""
        return self._native.done


class Node:
    """A member of a cluster, or a standalone database, inside this process; made by ``open``.

    A node may be used from any number of threads at once, and is a context manager that closes it.
    Every call gives the GIL up while it waits. A call that is interrupted by Ctrl-C, or that times
    out, is abandoned, not undone: **interrupted does not mean not written**. A read ends.

    In a child process made by ``os.fork()`` every call raises ``InterfaceError``: open nodes after
    the fork, or start processes with multiprocessing's ``spawn`` method.
    """

    __slots__ = ("__weakref__", "_dir", "_native")

    _native: NativeNode
    _dir: str

    def __init__(self) -> None:
        raise TypeError("a Node is made by quorumlite.open(dir, ...)")

    @classmethod
    def _of(cls, native: NativeNode, dir: str) -> Self:
        node = object.__new__(cls)
        node._native = native
        node._dir = dir
        introduce_rows()
        return node

    def execute(
        self,
        sql: str,
        params: Params = None,
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> Result:
        """Run one write on the cluster, from whichever node, and wait until it is committed.

        It is retried through a change of leader within the timeout, and never applied twice.

        Args:
            sql: Exactly one SQL statement.
            params: A sequence for ``?``, a mapping for ``:name``.
            timeout: Seconds; by default the node's.
            key: An idempotency key: a text that you choose for this write and no other one. Asked
                for again with it, within a day, from whichever process, a write that was applied is
                not applied again, and returns what it returned first. One that failed leaves its
                key free.

        Returns:
            ``rows_affected``, ``last_insert_rowid``, the log ``index`` and, for a RETURNING clause,
            ``rows``.

        Raises:
            ProgrammingError: The statement is wrong.
            IntegrityError: A constraint refused the write.
            UnavailableError: There is no leader or no quorum now.
            TimeoutError: The deadline passed; ``code`` says whether the write may still be applied.
                Then asking again with the same ``key`` tells.
            ConfigError: The key was used for another write (``CONFIG_KEY_REUSED``).
        """
        return self._native.execute(sql, params, timeout, key).wait()

    def execute_batch(
        self,
        statements: Iterable[Statement],
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> list[Result]:
        """Run several statements as one write: all or nothing.

        Args:
            statements: Each is ``"sql"`` or ``("sql", params)``.
            timeout: Seconds; by default the node's.
            key: As for ``execute``.

        Returns:
            One result for each statement.
        """
        return self._native.execute_batch(statements, timeout, key).wait()

    def enqueue(
        self,
        sql: str,
        params: Params = None,
        *,
        timeout: float | None = None,
        key: str | None = None,
    ) -> QueuedWrite:
        """Take a write into a queue, and return at once.

            for name in names:
                node.enqueue("INSERT INTO person(name) VALUES (?)", [name])
            node.flush()

        Queued writes go together, hundreds at a time, yet each for itself: one that fails takes no
        other with it. Each is applied exactly once, in the order of the calls, and tried until it
        is. ``wait()`` of what this returns gives the result, or raises why there is none; a failure
        that nobody asks for is only logged.

        The queue is in memory: what was not sent is lost with the process. ``close`` writes what is
        in it, within 5 seconds. With 16,384 writes or 16 MiB in it this waits until there is room.

        Args:
            sql: Exactly one SQL statement.
            params: A sequence for ``?``, a mapping for ``:name``.
            timeout: Seconds to wait for room; by default the node's.
            key: As for ``execute``.

        Raises:
            BusyError: There was no room in time (``BUSY_QUEUE``); the write was not taken.
        """
        return QueuedWrite._of(self._native.enqueue(sql, params, timeout, key).wait())

    def flush(self, *, timeout: float | None = None) -> None:
        """Wait until all writes that were enqueued before have their results, whatever these are.

        Raises:
            TimeoutError: Some are still on their way, and go on.
        """
        self._native.flush(timeout).wait()

    def query(
        self,
        sql: str,
        params: Params = None,
        *,
        consistency: Consistency | None = None,
        max_staleness: float | None = None,
        timeout: float | None = None,
    ) -> Rows:
        """Read.

        Args:
            sql: Exactly one SQL statement that does not write.
            params: A sequence for ``?``, a mapping for ``:name``.
            consistency: How fresh the answer must be: ``"none"`` (the local state, however old),
                ``"session"`` (never older than what this handle has written or read), ``"weak"``
                (the state of the node that believes that it leads), ``"linearizable"`` (everything
                acknowledged before the read began), ``"strong"`` (the read goes through the log).
                By default the node's.
            max_staleness: No answer (``UnavailableError``) if the data of this node is older than
                so many seconds.
            timeout: Seconds; by default the node's.
        """
        return self._native.query_wait(sql, params, consistency, max_staleness, timeout)

    def query_stream(
        self,
        sql: str,
        params: Params = None,
        *,
        consistency: Consistency | None = None,
        max_staleness: float | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
    ) -> RowStream:
        """Read a result of any size, row by row, with a few of them in memory at a time.

        All rows are of one state of the database, that of the beginning. Read on without long
        pauses: SQLite's write-ahead log grows while a stream is open, and one that holds it up for
        too long is ended (``BusyError``).

        Args:
            sql: Exactly one SQL statement that does not write.
            params: A sequence for ``?``, a mapping for ``:name``.
            consistency: As for ``query``.
            max_staleness: As for ``query``.
            timeout: Seconds for the beginning, and for each time that rows are waited for; by
                default the node's.
            idle_timeout: After so many seconds in which no row was asked for, the stream ends; 300
                by default.
        """
        operation = self._native.query_stream(
            sql, params, consistency, max_staleness, timeout, idle_timeout
        )
        return RowStream._of(self, operation.wait())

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
    ) -> Transaction:
        """Begin a transaction that reads, decides and writes.

            with node.transaction() as tx:
                (balance,) = tx.query("SELECT balance FROM account WHERE id = 1")[0]
                tx.execute("UPDATE account SET balance = ? WHERE id = 1", [balance - 30])

        It commits at the end of the block, and raises ``ConflictError`` there if others came first
        with something that it should have seen: then run all of it again, or use
        ``run_in_transaction``, which does. It costs nothing before its first statement.

        Args:
            read_only: It only reads, all of one state.
            mode: ``"immediate"``: it waits at its first statement until nobody else's writes are
                applied for up to 250 ms, so that it meets no conflict.
            consistency: How fresh the state is that it reads; see ``query``.
            timeout: Seconds for each call; by default the node's.
            idle_timeout: After so many seconds without a statement the state is given up; 5 by
                default.
            total_timeout: The same after so many seconds in all; 60 by default.
            key: An idempotency key, as for ``execute``. A transaction whose key has committed
                before is not run again: its first statement, or its commit, raises ``ConfigError``
                with the code ``CONFIG_KEY_COMMITTED``.
        """
        attempts = self._native.attempts(
            0, mode, read_only, consistency, timeout, idle_timeout, total_timeout, key
        )
        return Transaction._of(attempts.begin())

    def run_in_transaction(
        self,
        work: Callable[[Transaction], _T],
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
        """Run ``work(tx)`` in a transaction, commit it, and return what ``work`` returned.

        **``work`` may run more than once**: on a conflict all of it runs again. So it should do
        nothing outside of the transaction that must not be repeated. An exception rolls back.

        Args:
            work: Takes the ``Transaction``.
            retries: How often it runs again at most. After two conflicts it has its turn, in which
                others wait.
            read_only: As for ``transaction``.
            mode: As for ``transaction``.
            consistency: As for ``transaction``.
            timeout: As for ``transaction``.
            idle_timeout: As for ``transaction``.
            total_timeout: As for ``transaction``.
            key: As for ``transaction``.
        """
        attempts = self._native.attempts(
            retries, mode, read_only, consistency, timeout, idle_timeout, total_timeout, key
        )
        while True:
            native = attempts.begin()
            try:
                with Transaction._of(native) as transaction:
                    return work(transaction)
            except ConflictError:
                if not attempts.again(native).wait():
                    raise

    def session(
        self,
        *,
        consistency: Consistency | None = None,
        timeout: float | None = None,
        idle_timeout: float | None = None,
        total_timeout: float | None = None,
        after: int = 0,
    ) -> Session:
        """Open a session: a connection as SQLite has them, that takes BEGIN and COMMIT as text.

            with node.session() as session:
                session.execute("BEGIN")
                session.execute("INSERT INTO person(name) VALUES (?)", ["ann"])
                session.execute("COMMIT")

        Args:
            consistency: How fresh its reads are, and the state at which a transaction begins.
            timeout: How long each statement may take, in seconds.
            idle_timeout: How long a transaction may wait between two statements, 60 s by default.
            total_timeout: How long a transaction may take, 5 minutes by default.
            after: Everything that it reads includes this log index: ``index`` of another session.
        """
        return Session._of(
            self._native.session(consistency, timeout, idle_timeout, total_timeout, after), self
        )

    def execute_script(self, script: str, *, timeout: float | None = None) -> ScriptSummary:
        """Run many statements in one text, such as the ``.dump`` of a database.

        Without a BEGIN and COMMIT of its own it is one transaction, all or nothing. One of more
        than 16 MB or 100,000 statements goes in pieces, each all or nothing.

        Args:
            script: The statements.
            timeout: How long each write may take, 60 seconds by default.
        """
        return ScriptSummary(*self._native.execute_script(script, timeout).wait())

    def execute_script_file(self, path: Path, *, timeout: float | None = None) -> ScriptSummary:
        """Run a script as ``execute_script`` does, from a file of any size."""
        return ScriptSummary(*self._native.execute_script_file(path, timeout).wait())

    def backup(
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
        """Write the database of this node into a file, while everything goes on.

        It is of one state, with all that was written and read here before. Under its name it is
        there complete and checked, or not at all.

        Args:
            path: The file. Its directory must be there, and not be that of a node. Or a file
                object in binary mode, which gets its first byte when all are checked, and is
                neither flushed nor closed; the data directory needs room for the backup then.
            format: ``"sqlite"`` for a database file that everything opens that knows SQLite;
                ``"sql"`` for a text of statements, for the ``sqlite3`` shell and for
                ``execute_script_file``.
            overwrite: Whether a file that has the name already is replaced; otherwise it is an
                error (``CONFIG_BACKUP_EXISTS``).
            vacuum: Whether free pages are left out, for which it is written once more.
            compress: Whether it is compressed with gzip; ``load``, ``boot`` and
                ``execute_script_file`` take it as it is.
            after: It has at least all up to this log index, such as that of a write elsewhere.
            progress: Is called on this thread, now and then. What it raises ends the backup.
        """
        options = (format, overwrite, vacuum, compress, after)
        return _backup.write_backup(self._native, path, options, progress)

    def load(self, path: Path | SupportsRead[bytes]) -> BackupSummary:
        """Replace the whole content of the database, on all nodes, by that of an SQLite file.

        Everybody reads and writes the old content until then. What the file has that cannot be
        replicated is refused before anything changes.

        Args:
            path: A backup, or a database that was never replicated, compressed with gzip or not. It
                is only read. Or a file object in binary mode, which is read to its end first.
        """
        stream = _backup.stream_of(path, "read")
        if stream is None:
            return BackupSummary(*self._native.load(path).wait())
        upload = self._native.upload()
        try:
            while piece := _backup.checked(stream.read(_backup.PIECE)):
                upload.write(piece).wait()
            return BackupSummary(*upload.finish().wait())
        finally:
            upload.close()

    def status(self) -> Status:
        """Tell what this node knows about itself and its cluster; never waits."""
        return make_status(*self._native.status())

    def events(self) -> EventStream:
        """Follow who leads, who joins and leaves, who does not answer, and what is wrong.

        It begins with who leads, if somebody does, and with what is wrong now. Iterating waits for
        the next event, until the node is closed: in a thread of its own.
        """
        return EventStream._of(self._native.events())

    def lock(self, name: str, ttl: float | None = None, *, timeout: float | None = None) -> Lock:
        """Take a lock of the whole cluster: ``with node.lock("report") as lock:``.

        It waits while somebody else has it, and is not reentrant. See docs/locks.md.

        Args:
            name: 1 to 255 bytes.
            ttl: For how many seconds it stays taken after its holder was last heard of; 15 by
                default.
            timeout: Seconds to wait for it; by default the node's.

        Raises:
            TimeoutError: ``TIMEOUT_LOCK``: it was not to be had in time.
        """
        native = _quorumlite.take_lock(self._native, name, ttl, timeout, True).wait()
        return Lock._of(self, native)

    def try_lock(
        self, name: str, ttl: float | None = None, *, timeout: float | None = None
    ) -> Lock | None:
        """Take a lock as ``lock`` does, but return None where somebody else has it."""
        native = _quorumlite.take_lock(self._native, name, ttl, timeout, False).wait()
        return None if native is None else Lock._of(self, native)

    def lock_holder(self, name: str) -> LockHolder | None:
        """Tell who holds a lock, as fresh as a read; None where nobody does."""
        return holder_of(_quorumlite.lock_holder(self._native, name).wait())

    def watch_lock(self, name: str) -> Iterator[LockHolder | None]:
        """Give who holds a lock, and then wait for each change, until the node is closed.

        One who comes and goes quickly may be left out.
        """
        return watch(self, name)

    def migrate(
        self, migrations: Migrations, *, dry_run: bool = False, timeout: float | None = None
    ) -> MigrationReport:
        """Apply the migrations that the database has not been through. See docs/migrations.md.

        Each is applied all or nothing, and once in the whole cluster, however many call this at the
        same time. When it returns, this node reads the new schema.

        Args:
            migrations: A folder with files like ``0001_people.sql``; or a list, each a
                ``Migration`` or ``(version, name, SQL or function)``.
            dry_run: Run all that are pending in one transaction on this node, and roll it back.
            timeout: Seconds to wait for others who migrate, and for each migration; 600 by default.

        Raises:
            ConfigError: One that was applied is changed or missing, or a new one comes before it.
        """
        return migrate(self._native, migrations, dry_run, timeout)

    def metrics_text(self) -> str:
        """Give the figures of this node in Prometheus's text format; never waits."""
        return self._native.metrics_text()

    def members(self) -> list[Member]:
        """List the members of the cluster, each asked whether it answers."""
        return make_members(self._native.members().wait())

    def wait_for_leader(self, timeout: float | None = None) -> str:
        """Wait until some node leads, and return its id."""
        return self._native.wait_for_leader(timeout).wait()

    def transfer_leadership(self, node_id: str, *, timeout: float | None = None) -> None:
        """Hand leadership to another voter."""
        self._native.transfer_leadership(node_id, timeout).wait()

    def promote(self, node_id: str, *, timeout: float | None = None) -> None:
        """Give a learner a vote, once it has caught up."""
        self._native.promote(node_id, timeout).wait()

    def demote(self, node_id: str, *, force: bool = False, timeout: float | None = None) -> None:
        """Make a voter a learner, until it is promoted again.

        ``force`` as for ``remove_member``.
        """
        self._native.demote(node_id, force, timeout).wait()

    def remove_member(
        self, node_id: str, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Remove a member from the cluster.

        It keeps its data and says ``NOT_A_MEMBER`` from then on: close it. Opened with ``join`` it
        joins again. ``force`` removes it also where too few of the voters that are left answer:
        writes then wait until a majority is there.
        """
        self._native.remove_member(node_id, force, timeout).wait()

    def leave(self, *, force: bool = False, timeout: float | None = None) -> None:
        """Remove this node from its cluster; then close it."""
        self._native.leave(force, timeout).wait()

    def keep_voters(
        self,
        voters: int | None,
        *,
        replace_after: float = 30.0,
        remove_after: float | None = None,
        timeout: float | None = None,
    ) -> None:
        """Have the cluster keep so many voters by itself, or with ``None`` no longer.

        A setting of the cluster, the same on all nodes. Members beyond that number are learners;
        one of them votes in place of a voter that is away, until that is back.

        Args:
            voters: 3, 5, 7 or 9.
            replace_after: Seconds that a voter has to be away, and then to be back.
            remove_after: Seconds after which a member that is away, and does not vote, is removed;
                never by default.
            timeout: Seconds; by default the node's.
        """
        operation = self._native.keep_voters(voters, replace_after, remove_after, timeout)
        operation.wait()

    def void_command(
        self, index: int, *, force: bool = False, timeout: float | None = None
    ) -> None:
        """Take back, on all nodes, the commands at a log index that no node could apply.

        ``index`` is that of ``status().halted``. ``force`` leaves out what the other members say
        that they have applied. Returns when this node has gone on beyond it.
        """
        self._native.void_command(index, force, timeout).wait()

    def retry_apply(self, *, timeout: float | None = None) -> None:
        """Try the command before which this node has halted once more, on this node alone."""
        self._native.retry_apply(timeout).wait()

    def reset_clock(self, *, timeout: float | None = None) -> None:
        """Let ``CURRENT_TIMESTAMP`` go back to the leader's clock, which it was ahead of."""
        self._native.reset_clock(timeout).wait()

    def content_hash(self) -> ContentHash:
        """Hash the logical content of the local database.

        Nodes that have applied the same index have the same hash.
        """
        return ContentHash(*self._native.content_hash().wait())

    def close(self) -> None:
        """Stop the node and release its directory.

        Closing again is harmless, and waits for the same end. Another handle on the same
        directory, from another ``open``, goes on working.

        Raises:
            TimeoutError: The node is closed, but not all writes that were enqueued could be written
                within 5 seconds (``QUEUE_NOT_WRITTEN``).
        """
        self._native.close().wait()

    @property
    def closed(self) -> bool:
        """Whether ``close`` was called on this handle."""
        return self._native.closed

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # In a forked child there is nothing to close, and what happens there goes on.
        if not self._native.forked:
            self.close()

    def __del__(self) -> None:
        # The native side closes in the background, and leaves a forked child's copy alone.
        native = getattr(self, "_native", None)
        if native is not None and not native.forked and not native.closed:
            warnings.warn(
                f"unclosed {self!r}; call close() or use it in a with statement",
                ResourceWarning,
                stacklevel=2,
                source=self,
            )

    def __repr__(self) -> str:
        return _describe("quorumlite.Node", self._native, self._dir)


def _describe(name: str, native: NativeNode, dir: str) -> str:
    state = "forked" if native.forked else "closed" if native.closed else "open"
    return f"<{name} {dir!r} ({state})>"
