package io.quorumlite

import io.quorumlite.ffi.AsyncCall
import io.quorumlite.ffi.BackupOptions
import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.ReadOptions
import io.quorumlite.ffi.SessionOptions
import io.quorumlite.ffi.TransactionOptions
import io.quorumlite.ffi.WriteOptions
import java.io.InputStream
import java.io.OutputStream
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow

/**
 * A cluster member or standalone database in this process, created by [Quorumlite.open]. Any number of
 * coroutines and threads may share it.
 *
 * A cancelled call returns at once, and a read stops. A write that is cancelled or times out
 * **may still be applied**.
 *
 * Pass parameters as arguments, as a `List` or, by name, as a `Map`; [Statement] lists their types. `timeout`
 * defaults to [Config.timeout].
 *
 * Any call that needs the cluster may throw [QuorumliteException.Unavailable] or [QuorumliteException.Timeout].
 * Calls on a closed node throw [QuorumliteException.Closed].
 */
public class Node internal constructor(
    private val native: NativeNode,
    /** The handle that [database] was called on. Garbage collection of that would close the node. */
    private val parent: Node? = null,
) : Verbs(), AutoCloseable {
    private val closing = AtomicBoolean()
    private val direct = Direct(native.directKey(), native)

    internal fun open(): NativeNode {
        if (closing.get()) throw closedError()
        return native
    }

    // The work runs later, on another thread, so it must not read arguments that the caller can change.
    override suspend fun <T> call(work: suspend (NativeNode) -> T): T = open().let { detachable { work(it) } }

    /**
     * Runs one write on the cluster and returns when it is committed. Any node accepts writes. A write is
     * retried across leader changes and applied at most once.
     *
     * ```kotlin
     * val id = node.execute("INSERT INTO person(name) VALUES (?)", "ann").lastInsertRowid
     * ```
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Constraint if the data violates a constraint.
     * @throws QuorumliteException.Forbidden if the statement needs a [session], as BEGIN and ATTACH do.
     * @throws QuorumliteException.Busy if a transaction held the write lock too long, or the statement exceeds 16
     *   MiB.
     * @throws QuorumliteException.Unavailable if there is no leader or no quorum.
     * @throws QuorumliteException.Timeout if the deadline passed. The error code says whether the write may still
     *   be applied. Retrying with the same `key` is safe.
     * @throws QuorumliteException.Config if the key belongs to another write (`CONFIG_KEY_REUSED`).
     */
    internal override suspend fun execute(s: Statement, options: WriteOptions): ExecuteResult {
        val statement = statement(s)
        open()
        return direct.await(AsyncCall.Write(statement, options)) { result((it as DirectReply.Written).result) }
    }

    /**
     * Runs several statements as one write, all or nothing, with a result for each.
     *
     * ```kotlin
     * val insert = "INSERT INTO person(name) VALUES (?)"
     * node.executeBatch(listOf(Statement(insert, "ann"), Statement(insert, "bob")))
     * ```
     *
     * @throws QuorumliteException as for [execute]. The message names the statement that failed.
     */
    internal override suspend fun executeBatch(statements: List<Statement>, options: WriteOptions): List<ExecuteResult> {
        val checked = statements(statements)
        return call { it.executeBatch(checked, options).map(::result) }
    }

    /**
     * Queues a write and returns without waiting for its commit. Queued writes are sent in groups but succeed
     * or fail independently. Each is retried until it is applied, exactly once and in call order.
     * [QueuedWrite.await] returns the result; otherwise a failure is only logged.
     *
     * The queue is in memory, so unsent writes are lost if the process dies. [shutdown] drains it for up to 5
     * seconds.
     *
     * ```kotlin
     * for (name in listOf("ann", "bob")) node.enqueue("INSERT INTO person(name) VALUES (?)", name)
     * node.flush()
     * ```
     *
     * @throws QuorumliteException.Busy if the queue stayed full (16,384 writes or 16 MiB) until the timeout. The
     *   write was not queued.
     */
    internal override suspend fun enqueue(s: Statement, options: WriteOptions): QueuedWrite {
        val statement = statement(s)
        return call { QueuedWrite(it.enqueue(statement, options)) }
    }

    /** The durable outbox of this node's directory. */
    public val outbox: Outbox get() = Outbox { open() }

    /**
     * Runs a query and returns all its rows.
     *
     * ```kotlin
     * for (row in node.query("SELECT id, name FROM person WHERE name = ?", "ann")) {
     *     println(row.long("id"))
     * }
     * ```
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Forbidden if the statement writes.
     * @throws QuorumliteException.Busy if the result exceeds 64 MiB. Use [queryStream] instead.
     * @throws QuorumliteException.Unavailable if the consistency level or the staleness limit cannot be met.
     * @throws QuorumliteException.Timeout if the deadline passed.
     */
    internal override suspend fun query(s: Statement, options: ReadOptions): Rows {
        val statement = statement(s)
        open()
        direct.cooperate()
        return direct.tryQuery(statement, options) ?: direct.await(AsyncCall.Query(statement, options), ::queried)
    }

    /**
     * Streams a result of any size, keeping a few hundred rows in memory.
     *
     * The flow is cold: each collector runs the query on its own snapshot, until it stops
     * collecting. Avoid long pauses, because SQLite's write-ahead log grows meanwhile.
     *
     * ```kotlin
     * node.queryStream("SELECT name FROM person").collect { row -> println(row.string("name")) }
     * ```
     *
     * @param sql one read-only statement.
     * @throws QuorumliteException.Busy while collecting, if too many streams are open, or this one was idle for too long.
     * @throws QuorumliteException while collecting, as for [query].
     */
    internal override fun queryStream(s: Statement, options: ReadOptions): Flow<Row> {
        // Convert now: the caller may change its list or map before collecting.
        val statement = statement(s)
        return rowFlow { open().queryStream(statement, options, it) }
    }

    /**
     * A live query: emits its result at once, and again whenever a write on any node has changed it. A slow
     * collector gets only the newest result and never delays writes.
     *
     * The flow is cold: each collector has its own live query, until it stops collecting or the query fails.
     *
     * ```kotlin
     * node.watch("SELECT name FROM person").collect { rows -> println(rows.map { it.string("name") }) }
     * ```
     *
     * @param sql one read-only statement.
     * @throws QuorumliteException.Sql while collecting, if the query is invalid, or becomes invalid after a schema
     *   change.
     * @throws QuorumliteException.Forbidden while collecting, if the statement writes.
     * @throws QuorumliteException.Closed while collecting, if the node closes.
     */
    internal override fun watch(s: Statement): Flow<Rows> {
        val statement = statement(s)
        return batchFlow { open().watch(statement, it) }
    }

    /**
     * Runs [work] in a transaction, commits it, and returns what [work] returned.
     *
     * **[work] may run more than once**, if a concurrent write changes what it read (optimistic concurrency), so
     * avoid side effects. An exception or a cancellation rolls the transaction back.
     *
     * ```kotlin
     * val balance = node.transaction { tx ->
     *     val left = tx.query("SELECT balance FROM account WHERE id = 1")[0].long(0) - 30
     *     tx.execute("UPDATE account SET balance = ? WHERE id = 1", left)
     *     left
     * }
     * ```
     *
     * @throws QuorumliteException.Conflict if the last attempt also conflicted. Nothing was applied.
     * @throws QuorumliteException.Timeout if the deadline passed. The error code says whether the commit may still
     *   be applied.
     * @throws QuorumliteException.AlreadyCommitted if a transaction with this `key` has already committed.
     */
    internal override suspend fun <T> transaction(options: TransactionOptions, work: suspend (Transaction) -> T): T =
        runTransaction(mapErrors { open().attempts(options) }, work)

    /**
     * Opens a SQLite connection, in which BEGIN and COMMIT are statements. It suits drivers and tools; in
     * an application, [transaction] is simpler.
     *
     * ```kotlin
     * node.session().use { session ->
     *     session.execute("BEGIN")
     *     session.execute("INSERT INTO person(name) VALUES (?)", "ann")
     *     session.execute("COMMIT")
     * }
     * ```
     */
    internal override fun session(options: SessionOptions): Session = Session(mapErrors { open().session(options) })

    /**
     * Runs an SQL script, such as `.dump` output. Without its own BEGIN and COMMIT it is one transaction, whatever
     * its size. [timeout] is per statement; 60 seconds by default.
     *
     * ```kotlin
     * node.executeScript("CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');")
     * ```
     *
     * @throws QuorumliteException.Sql if the script is invalid or ends inside a transaction.
     * @throws QuorumliteException as for [execute]. The message names the line.
     */
    public suspend fun executeScript(script: String, timeout: Duration? = null): ScriptSummary =
        call { it.executeScript(text(script, "script"), writeOptions(timeout)).toPublic() }

    /**
     * Runs a script file of any size.
     *
     * @throws QuorumliteException.Unavailable if the file cannot be read (`DISK_ERROR`).
     * @throws QuorumliteException as for [executeScript].
     */
    public suspend fun executeScriptFile(path: String, timeout: Duration? = null): ScriptSummary =
        call { it.executeScriptFile(path(path, "path"), writeOptions(timeout)).toPublic() }

    /**
     * Writes a consistent backup of this node's database while the node keeps serving. It includes everything that
     * this handle has written or read. The file appears only once it is complete and verified.
     *
     * ```kotlin
     * val bytes = node.backup("backup.db", overwrite = true).bytes
     * ```
     *
     * @param progress is called periodically, and must not block. An exception from it aborts the backup.
     * @throws QuorumliteException.Config if the file exists without `overwrite`, or cannot be created.
     * @throws QuorumliteException.Unavailable if the disk is full or has failed (`BACKUP_FAILED`).
     * @throws QuorumliteException.Corruption if the local database is damaged.
     */
    internal override suspend fun backup(path: String, options: BackupOptions, progress: (BackupProgress) -> Unit): BackupSummary =
        runBackup(open().beginBackup(path(path, "path"), options), null, progress)

    /**
     * Writes a backup to a stream, which may block, and is flushed and left open. The backup is first built and
     * verified in the data directory. The output is complete only if this call returns.
     */
    internal override suspend fun backup(to: OutputStream, options: BackupOptions, progress: (BackupProgress) -> Unit): BackupSummary =
        runBackup(open().beginBackup(null, options), to, progress)

    /**
     * Replaces the database on all nodes with the content of an SQLite file. This is one transaction, and
     * each node needs about four times the file's size in free space.
     *
     * ```kotlin
     * node.load("backup.db")
     * ```
     *
     * @throws QuorumliteException.Config if the file is unreadable or damaged (`CONFIG_LOAD`).
     * @throws QuorumliteException as for [execute].
     */
    public suspend fun load(path: String): BackupSummary = cancellable { open().load(path(path, "path"), it) }.toPublic()

    /**
     * Loads an SQLite file from a stream, which may block and is left open. The stream is first
     * copied to the data directory, so a read error changes nothing.
     */
    public suspend fun load(from: InputStream): BackupSummary = runUpload(open().beginLoad(), from)

    /** Whether this process runs the node, as opposed to calling the process that does. */
    public fun isOwner(): Boolean = mapErrors { open().isOwner() }

    /**
     * Returns the state of this node and its cluster, without waiting.
     *
     * ```kotlin
     * val leader: String? = node.status().leaderId
     * ```
     */
    public fun status(): Status = mapErrors { open().status().toPublic() }

    /**
     * Streams leader changes, membership changes and failures until the node closes. Each collector first gets
     * the current leader and any current failures.
     *
     * ```kotlin
     * node.events().collect { event -> println(event.message) }
     * ```
     */
    public fun events(): Flow<Event> = eventFlow { open().events() }

    /**
     * Creates the feed [name], which records each later change until it is acknowledged. Does nothing if the
     * feed exists with the same definition, so every instance may call it at start.
     *
     * @param tables the tables to report; by default all, including future ones.
     * @param snapshot starts the feed with the existing schema and rows.
     * @param maxBytes the limit on unacknowledged changes; 1 GiB by default. A feed that exceeds it is lost.
     * @param webhook where the cluster sends the changes. Without it, consume them with [feed].
     * @param databases names or patterns of the databases to follow instead of `main`, including future ones.
     * @throws QuorumliteException.Config if the definition is invalid (`CONFIG_FEED`) or differs from the
     *   existing one (`CONFIG_EXISTS`).
     */
    public suspend fun createFeed(
        name: String,
        tables: List<String>? = null,
        snapshot: Boolean = false,
        maxBytes: Long? = null,
        webhook: Webhook? = null,
        databases: List<String>? = null,
    ) {
        val checked = text(name, "name")
        val tableNames = tables?.map { text(it, "each name in tables") }
        val limit = maxBytes?.let { bytes(it, "maxBytes") }
        val endpoint = webhook?.toNative()
        val patterns = databases?.map { text(it, "each name in databases") }
        call { it.createFeed(checked, tableNames, snapshot, limit, endpoint, patterns) }
    }

    /**
     * Opens a consumer of the feed [name], which starts after the last acknowledgement. If another consumer is
     * active, this returns a standby.
     *
     * ```kotlin
     * node.createFeed("audit", tables = listOf("person"))
     * val feed = node.feed("audit")
     * feed.commits().collect { commit ->
     *     println(commit.changes)
     *     feed.ack(commit.position)
     * }
     * ```
     *
     * @throws QuorumliteException.Config if there is no such feed (`CONFIG_FEED_UNKNOWN`), or it has a webhook.
     */
    public suspend fun feed(name: String): Feed = Feed(name, openHandle { open().feed(text(name, "name"), it) })

    /**
     * Acquires the cluster-wide lock [name], waiting while it is held. The lock is not reentrant. A coroutine
     * that is cancelled while waiting holds nothing.
     *
     * ```kotlin
     * val lock = node.lock("cleanup")
     * try {
     *     // The guard makes the batch fail if the lock was lost.
     *     node.executeBatch(listOf(Statement(lock.guard), Statement("DELETE FROM person WHERE name IS NULL")))
     * } finally {
     *     lock.release()
     * }
     * ```
     *
     * @param ttl how long the lock stays held after its last renewal; 15 seconds by default.
     * @param timeout the deadline for acquiring the lock.
     * @throws QuorumliteException.Timeout if the lock was not acquired in time (`TIMEOUT`).
     * @throws QuorumliteException.Config if the name or the time to live is out of range (`CONFIG_INVALID`).
     */
    public suspend fun lock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock =
        checkNotNull(takeLock(open(), name, ttl, timeout, wait = true))

    /**
     * Like [lock], but returns null if the lock is held.
     *
     * @throws QuorumliteException.Config if the name or the time to live is out of range (`CONFIG_INVALID`).
     * @throws QuorumliteException.Timeout if the cluster did not answer in time.
     */
    public suspend fun tryLock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock? =
        takeLock(open(), name, ttl, timeout, wait = false)

    /**
     * Runs [work] under a [lock] and always releases it.
     *
     * @throws QuorumliteException.Timeout if the lock was not acquired in time (`TIMEOUT`).
     * @throws QuorumliteException.Conflict if the lock was lost before the work ended (`LOCK_LOST`).
     */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration? = null,
        timeout: Duration? = null,
        work: suspend (Lock) -> T,
    ): T = whileHeld(lock(name, ttl, timeout), work)

    /**
     * Streams a lock's holder and each change until the node closes. Brief holders may be missed.
     *
     * @throws QuorumliteException.Config while collecting, if the name is not 1 to 255 bytes long (`CONFIG_INVALID`).
     */
    public fun watchLock(name: String): Flow<LockHolder?> = holderFlow(::open, name)

    /**
     * Applies the pending [migrations] in version order, each atomically and once per cluster, even
     * with concurrent callers. On return, this node sees the new schema.
     *
     * ```kotlin
     * val notes = Migration(1, "notes", "CREATE TABLE note(id INTEGER PRIMARY KEY)")
     * val body = Migration(2, "body", "ALTER TABLE note ADD COLUMN body TEXT")
     * println(node.migrate(listOf(notes, body)).applied)
     * ```
     *
     * @param dryRun runs them in one local transaction and rolls it back.
     * @param timeout for each migration, and for waiting on another caller. By default a migration runs as long
     *   as it makes progress, and the wait ends after 10 minutes.
     * @throws QuorumliteException.Config if the migrations are unreadable, an applied one was changed or removed,
     *   or a new one precedes an applied one.
     * @throws QuorumliteException.Timeout if another caller is still migrating (`TIMEOUT`).
     * @throws QuorumliteException if a migration fails. Earlier ones stay applied, and retrying is safe.
     */
    public suspend fun migrate(
        migrations: List<Migration>,
        dryRun: Boolean = false,
        timeout: Duration? = null,
    ): MigrationReport = runMigrations(open(), null, migrations, dryRun, timeout)

    /** Applies the migration files in a folder, named like `0001_people.sql`. */
    public suspend fun migrate(folder: String, dryRun: Boolean = false, timeout: Duration? = null): MigrationReport =
        runMigrations(open(), path(folder, "folder"), emptyList(), dryRun, timeout)

    /**
     * Returns a handle whose SQL, live queries, feeds, keys, migrations and backups use the database [name]. Its other
     * methods act on the node. It is cheap, need not be closed, and works until the node is. See docs/databases.md.
     *
     * ```kotlin
     * node.createDatabase("users/ann")
     * node.database("users/ann").execute("CREATE TABLE note(text TEXT)")
     * ```
     *
     * @throws QuorumliteException.Config if there is no such database (`CONFIG_DATABASE_UNKNOWN`).
     */
    public suspend fun database(name: String): Node = Node(call { it.database(text(name, "name")) }, parent ?: this)

    /**
     * Creates a database on all nodes, and returns a handle on it, as [database] does.
     *
     * @param name 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
     * @param migrations a folder as for [migrate]. They run in the transaction that creates the database.
     * @throws QuorumliteException.Config if it exists (`CONFIG_EXISTS`), or the name is invalid
     *   (`CONFIG_INVALID`).
     * @throws QuorumliteException if a migration fails. Nothing is created.
     */
    public suspend fun createDatabase(name: String, migrations: String? = null): Node {
        val folder = migrations?.let { path(it, "migrations") }
        return Node(call { it.createDatabase(text(name, "name"), folder) }, parent ?: this)
    }

    /**
     * Applies a folder of [migrations] to all databases that match [pattern], and returns how many had pending ones.
     * After a crash or an error, calling this again continues with those that are left.
     *
     * @param pattern a name in which `*` stands for any text. Such a pattern never matches `main`.
     * @param progress called after each database. An exception ends the call.
     * @throws QuorumliteException as for [migrate]. If a database fails, the others are still migrated, and the error
     *   then names the first one.
     */
    public suspend fun migrateDatabases(pattern: String, migrations: String, progress: (MigrationProgress) -> Unit = {}): Int {
        val migrator = mapErrors { open().databasesMigrator(text(pattern, "pattern"), path(migrations, "migrations")) }
        var migrated = 0
        while (true) {
            val now = detachable { migrator.next() }?.toPublic() ?: return migrated
            migrated = now.migrated
            progress(now)
        }
    }

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String = mapErrors { open().metricsText() }

    /**
     * Sets the number of [voters] that the cluster maintains (3, 5, 7 or 9); `null` disables this.
     * Other members are learners. A learner replaces a voter that is down for [replaceAfter] (30
     * seconds by default), until that voter has been back for as long. A learner that is down for
     * [removeAfter] is removed; by default, never.
     *
     * @throws QuorumliteException.Config if the values are invalid (`CONFIG_QUORUM`).
     */
    public suspend fun keepVoters(
        voters: Int?,
        replaceAfter: Duration? = null,
        removeAfter: Duration? = null,
        timeout: Duration? = null,
    ) {
        val count = count(voters, "voters")
        val replace = seconds(replaceAfter, "replaceAfter")
        val remove = seconds(removeAfter, "removeAfter")
        val seconds = seconds(timeout, "timeout")
        call { it.keepVoters(count, replace, remove, seconds) }
    }

    /** Whether [shutdown] or [close] was called on this handle. */
    public val isClosed: Boolean get() = closing.get()

    /**
     * Stops the node and releases its directory, even if the caller is cancelled. Calling it again is harmless.
     * Other handles on the same directory keep working.
     *
     * @throws QuorumliteException.Timeout if the node closed but queued writes did not finish
     *   (`TIMEOUT_MAYBE_APPLIED`).
     */
    public suspend fun shutdown() {
        closing.set(true)
        try {
            unlessDestroyed { detachable { native.shutdown() } }
        } catch (e: QuorumliteException) {
            native.destroy()
            throw e
        }
        native.destroy()
    }

    /**
     * Like [shutdown], but blocks for up to ten seconds, then continues in the background. For `use
     * { }`. On a thread that must not block, such as Android's main thread, call [shutdown].
     */
    override fun close() {
        closing.set(true)
        var closed = true
        try {
            closed = unlessDestroyed { mapErrors { native.closeWithin(CLOSE_TIMEOUT_SECONDS) } } != false
        } finally {
            if (closed) native.destroy()
        }
    }

    /** Returns `null` if an earlier close has destroyed the native handle. */
    private inline fun <T> unlessDestroyed(close: () -> T): T? =
        try {
            close()
        } catch (_: QuorumliteException.Closed) {
            null
        }

    private companion object {
        /** Seconds. */
        const val CLOSE_TIMEOUT_SECONDS = 10.0
    }
}
