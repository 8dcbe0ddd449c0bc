package io.quorumlite

import io.quorumlite.ffi.AsyncCall
import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.NativeNode
import java.io.InputStream
import java.io.OutputStream
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.time.Duration
import kotlin.time.DurationUnit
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
) : AutoCloseable {
    private val closing = AtomicBoolean()
    private val direct = Direct(native.directKey(), native)

    internal fun open(): NativeNode {
        if (closing.get()) throw closedError()
        return native
    }

    /** [work] runs later, on another thread, so it must not read arguments that the caller can change. */
    private suspend fun <T> call(work: suspend (NativeNode) -> T): T = open().let { detachable { work(it) } }

    /**
     * Runs one write on the cluster and returns when it is committed. Any node accepts writes. A write is
     * retried across leader changes and applied at most once.
     *
     * ```kotlin
     * val id = node.execute("INSERT INTO person(name) VALUES (?)", "ann").lastInsertRowid
     * ```
     *
     * @param timeout the deadline; by default the node's.
     * @param key an idempotency key, unique to this write. If any process repeats an applied write with the
     *   same key within a day, it gets the first result. A failed write does not use up its key.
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
    public suspend fun execute(
        sql: String,
        vararg params: Any?,
        timeout: Duration? = null,
        key: String? = null,
    ): ExecuteResult = execute(Statement(sql, params.asList()), timeout, key)

    /** Runs one write, with positional parameters. */
    public suspend fun execute(
        sql: String,
        params: List<Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): ExecuteResult = execute(Statement(sql, params), timeout, key)

    /** Runs one write, with named parameters. */
    public suspend fun execute(
        sql: String,
        params: Map<String, Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): ExecuteResult = execute(Statement(sql, params), timeout, key)

    internal suspend fun execute(s: Statement, timeout: Duration?, key: String?): ExecuteResult {
        val (statement, seconds) = statement(s) to seconds(timeout, "timeout")
        val checked = key?.let { text(it, "key") }
        open()
        return direct.await(AsyncCall.Write(statement, seconds, checked)) { result((it as DirectReply.Written).result) }
    }

    /**
     * Runs several statements as one write, all or nothing, with a result for each. [key] works as for [execute].
     *
     * ```kotlin
     * val insert = "INSERT INTO person(name) VALUES (?)"
     * node.executeBatch(listOf(Statement(insert, "ann"), Statement(insert, "bob")))
     * ```
     *
     * @throws QuorumliteException as for [execute]. The message names the statement that failed.
     */
    public suspend fun executeBatch(
        statements: List<Statement>,
        timeout: Duration? = null,
        key: String? = null,
    ): List<ExecuteResult> {
        val (checked, seconds) = statements(statements) to seconds(timeout, "timeout")
        val name = key?.let { text(it, "key") }
        return call { it.executeBatch(checked, seconds, name).map(::result) }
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
     * @param key as for [execute].
     * @throws QuorumliteException.Busy if the queue stayed full (16,384 writes or 16 MiB) until the timeout. The
     *   write was not queued.
     */
    public suspend fun enqueue(
        sql: String,
        vararg params: Any?,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params.asList()), timeout, key)

    /** Queues a write, with positional parameters. */
    public suspend fun enqueue(
        sql: String,
        params: List<Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params), timeout, key)

    /** Queues a write, with named parameters. */
    public suspend fun enqueue(
        sql: String,
        params: Map<String, Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params), timeout, key)

    internal suspend fun enqueue(s: Statement, timeout: Duration?, key: String?): QueuedWrite {
        val (statement, seconds) = statement(s) to seconds(timeout, "timeout")
        val checked = key?.let { text(it, "key") }
        return call { QueuedWrite(it.enqueue(statement, seconds, checked)) }
    }

    /** The durable outbox of this node's directory. */
    public val outbox: Outbox get() = Outbox { open() }

    /**
     * Waits until every write queued so far has succeeded or failed.
     *
     * @throws QuorumliteException.Timeout if some writes are unfinished at the timeout. They stay queued.
     */
    public suspend fun flush(timeout: Duration? = null): Unit = call { it.flush(seconds(timeout, "timeout")) }

    /**
     * Runs a query and returns all its rows.
     *
     * ```kotlin
     * for (row in node.query("SELECT id, name FROM person WHERE name = ?", "ann")) {
     *     println(row.long("id"))
     * }
     * ```
     *
     * @param consistency how fresh the result must be; by default the node's level.
     * @param maxStaleness the maximum age of this node's data, for [Consistency.NONE] and
     *   [Consistency.SESSION].
     * @param timeout the deadline; by default the node's.
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Forbidden if the statement writes.
     * @throws QuorumliteException.Busy if the result exceeds 64 MiB. Use [queryStream] instead.
     * @throws QuorumliteException.Unavailable if the consistency level or the staleness limit cannot be met.
     * @throws QuorumliteException.Timeout if the deadline passed.
     */
    public suspend fun query(
        sql: String,
        vararg params: Any?,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
    ): Rows = query(Statement(sql, params.asList()), consistency, maxStaleness, timeout)

    /** Runs a query, with positional parameters. */
    public suspend fun query(
        sql: String,
        params: List<Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
    ): Rows = query(Statement(sql, params), consistency, maxStaleness, timeout)

    /** Runs a query, with named parameters. */
    public suspend fun query(
        sql: String,
        params: Map<String, Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
    ): Rows = query(Statement(sql, params), consistency, maxStaleness, timeout)

    internal suspend fun query(
        s: Statement,
        consistency: Consistency?,
        maxStaleness: Duration?,
        timeout: Duration?,
    ): Rows {
        val statement = statement(s)
        val options = readOptions(consistency, maxStaleness, timeout)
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
     * @param consistency as for [query].
     * @param maxStaleness as for [query].
     * @param timeout for the start, and for each wait for rows.
     * @param idleTimeout how long the stream may go unread; 5 minutes by default.
     * @throws QuorumliteException.Busy while collecting, if too many streams are open, or this one was idle for too long.
     * @throws QuorumliteException while collecting, as for [query].
     */
    public fun queryStream(
        sql: String,
        vararg params: Any?,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
    ): Flow<Row> =
        queryStream(Statement(sql, params.asList()), consistency, maxStaleness, timeout, idleTimeout)

    /** Streams a result of any size, with positional parameters. */
    public fun queryStream(
        sql: String,
        params: List<Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
    ): Flow<Row> =
        queryStream(Statement(sql, params), consistency, maxStaleness, timeout, idleTimeout)

    /** Streams a result of any size, with named parameters. */
    public fun queryStream(
        sql: String,
        params: Map<String, Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
    ): Flow<Row> =
        queryStream(Statement(sql, params), consistency, maxStaleness, timeout, idleTimeout)

    internal fun queryStream(
        s: Statement,
        consistency: Consistency?,
        maxStaleness: Duration?,
        timeout: Duration?,
        idleTimeout: Duration?,
    ): Flow<Row> {
        // Convert now: the caller may change its list or map before collecting.
        val statement = statement(s)
        val options = readOptions(consistency, maxStaleness, timeout, idleTimeout)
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
    public fun watch(sql: String, vararg params: Any?): Flow<Rows> = watch(Statement(sql, params.asList()))

    /** A live query, with positional parameters. */
    public fun watch(sql: String, params: List<Any?>): Flow<Rows> = watch(Statement(sql, params))

    /** A live query, with named parameters. */
    public fun watch(sql: String, params: Map<String, Any?>): Flow<Rows> = watch(Statement(sql, params))

    internal fun watch(s: Statement): Flow<Rows> {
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
     * @param retries the maximum number of retries; 10 by default. After two conflicts it takes the write lock.
     * @param readOnly only reads, from one snapshot.
     * @param consistency how fresh the snapshot is; by default the node's level.
     * @param mode how concurrent writes are handled.
     * @param timeout for each call.
     * @param idleTimeout how long an idle transaction keeps its snapshot or the write lock; 5 seconds by default.
     * @param totalTimeout how long it keeps its snapshot in total; 60 seconds by default.
     * @param key an idempotency key, as for [execute].
     * @throws QuorumliteException.Conflict if the last attempt also conflicted. Nothing was applied.
     * @throws QuorumliteException.Timeout if the deadline passed. The error code says whether the commit may still
     *   be applied.
     * @throws QuorumliteException.Config if a transaction with this `key` has already committed
     *   (`CONFIG_KEY_COMMITTED`).
     */
    public suspend fun <T> transaction(
        retries: Int = 10,
        readOnly: Boolean = false,
        consistency: Consistency? = null,
        mode: TransactionMode = TransactionMode.OPTIMISTIC,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
        totalTimeout: Duration? = null,
        key: String? = null,
        work: suspend (Transaction) -> T,
    ): T {
        val options = transactionOptions(retries, mode, readOnly, consistency, timeout, idleTimeout, totalTimeout, key)
        return runTransaction(mapErrors { open().attempts(options) }, work)
    }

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
     *
     * @param consistency how fresh its reads and transaction snapshots are; by default the node's level.
     * @param timeout for each statement.
     * @param idleTimeout how long an idle transaction keeps its snapshot or the write lock; 60 seconds by default.
     * @param totalTimeout how long a transaction may last; unlimited by default.
     * @param after the lowest log index that it must see, such as another session's [Session.index].
     * @param transactionMode the mode of a plain BEGIN; deferred by default.
     */
    public fun session(
        consistency: Consistency? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
        totalTimeout: Duration? = null,
        after: Long = 0,
        transactionMode: TransactionMode = TransactionMode.DEFERRED,
    ): Session {
        val options = sessionOptions(consistency, timeout, idleTimeout, totalTimeout, after, transactionMode = transactionMode)
        return Session(mapErrors { open().session(options) })
    }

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
        call { summary(it.executeScript(text(script, "script"), seconds(timeout, "timeout"))) }

    /**
     * Runs a script file of any size.
     *
     * @throws QuorumliteException.Unavailable if the file cannot be read (`DISK_ERROR`).
     * @throws QuorumliteException as for [executeScript].
     */
    public suspend fun executeScriptFile(path: String, timeout: Duration? = null): ScriptSummary =
        call { summary(it.executeScriptFile(path(path, "path"), seconds(timeout, "timeout"))) }

    /**
     * Writes a consistent backup of this node's database while the node keeps serving. It includes everything that
     * this handle has written or read. The file appears only once it is complete and verified.
     *
     * ```kotlin
     * val bytes = node.backup("backup.db", overwrite = true).bytes
     * ```
     *
     * @param format an SQLite file, which is the default, or SQL text.
     * @param overwrite replaces an existing file.
     * @param vacuum omits free pages, at the cost of a second pass.
     * @param compress uses gzip, which [load], [Config.boot] and [executeScriptFile] accept.
     * @param after the lowest log index that the backup must include.
     * @param progress is called periodically, and must not block. An exception from it aborts the backup.
     * @throws QuorumliteException.Config if the file exists without `overwrite`, or cannot be created.
     * @throws QuorumliteException.Unavailable if the disk is full or has failed (`BACKUP_FAILED`).
     * @throws QuorumliteException.Corruption if the local database is damaged.
     */
    public suspend fun backup(
        path: String,
        format: BackupFormat = BackupFormat.SQLITE,
        overwrite: Boolean = false,
        vacuum: Boolean = false,
        compress: Boolean = false,
        after: Long = 0,
        progress: (BackupProgress) -> Unit = {},
    ): BackupSummary {
        val (checked, options) = path(path, "path") to backupOptions(format, overwrite, vacuum, compress, after)
        return runBackup(open().beginBackup(checked, options), null, progress)
    }

    /**
     * Writes a backup to a stream, which may block, and is flushed and left open. The backup is first built and
     * verified in the data directory. The output is complete only if this call returns.
     */
    public suspend fun backup(
        to: OutputStream,
        format: BackupFormat = BackupFormat.SQLITE,
        vacuum: Boolean = false,
        compress: Boolean = false,
        after: Long = 0,
        progress: (BackupProgress) -> Unit = {},
    ): BackupSummary {
        val options = backupOptions(format, false, vacuum, compress, after)
        return runBackup(open().beginBackup(null, options), to, progress)
    }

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
    public suspend fun load(path: String): BackupSummary = summary(cancellable { open().load(path(path, "path"), it) })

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
     * @throws QuorumliteException.Config if the definition is invalid (`CONFIG_FEED`) or differs from the
     *   existing one (`CONFIG_EXISTS`).
     */
    public suspend fun createFeed(
        name: String,
        tables: List<String>? = null,
        snapshot: Boolean = false,
        maxBytes: Long? = null,
        webhook: Webhook? = null,
    ) {
        val checked = text(name, "name")
        val tableNames = tables?.map { text(it, "each name in tables") }
        val limit = maxBytes?.let { bytes(it, "maxBytes") }
        val endpoint = webhook?.toNative()
        call { it.createFeed(checked, tableNames, snapshot, limit, endpoint) }
    }

    /**
     * Deletes a feed and its records.
     *
     * @throws QuorumliteException.Config if there is no such feed (`CONFIG_FEED_UNKNOWN`).
     */
    public suspend fun dropFeed(name: String): Unit = call { it.dropFeed(text(name, "name")) }

    /**
     * Lets a cluster that was restored from a backup send the webhook of the feed [name].
     *
     * @throws QuorumliteException.Config if there is no such feed (`CONFIG_FEED_UNKNOWN`).
     */
    public suspend fun resumeFeed(name: String): Unit = call { it.resumeFeed(text(name, "name")) }

    /**
     * Lists the feeds with their positions and lag.
     *
     * @throws QuorumliteException.Unavailable if the node's consistency level cannot be met.
     */
    public suspend fun feeds(): List<FeedInfo> = call { it.feeds() }.map { it.toPublic() }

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
     * Returns a [Config.token], with which one device replicates some databases. The cluster keeps only its
     * hash, so it cannot be shown again. See docs/devices.md.
     *
     * @param name the device's name: 1 to 64 characters from `a-z A-Z 0-9 . _ -`. If it exists, its token is
     *   replaced and the device keeps its outbox.
     * @param expires the lifetime from now. By default there is no limit.
     * @param databases names, or patterns in which `*` stands for any text. The device learns nothing about others.
     *   The default is this handle's database.
     * @throws QuorumliteException.Config if an argument is invalid, or the node has no secret or certificates.
     */
    public suspend fun issueToken(
        name: String,
        rights: Rights = Rights.READ,
        expires: Duration? = null,
        databases: List<String>? = null,
    ): String {
        val names = databases?.map { text(it, "databases") }
        return call { it.issueToken(text(name, "name"), rights.toNative(), expires?.toDouble(DurationUnit.SECONDS), names) }
    }

    /**
     * Revokes a token and disconnects its device.
     *
     * @throws QuorumliteException.Config if there is no such token (`CONFIG_INVALID`).
     */
    public suspend fun revokeToken(name: String): Unit = call { it.revokeToken(text(name, "name")) }

    /**
     * Lists the device tokens by name, including expired ones.
     *
     * @throws QuorumliteException.Unavailable if the node's consistency level cannot be met.
     */
    public suspend fun tokens(): List<TokenInfo> = call { it.tokens() }.map { it.toPublic() }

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
     * Returns a lock's holder at the node's consistency level, or `null` if it is free.
     *
     * @throws QuorumliteException.Config if the name is not 1 to 255 bytes long (`CONFIG_INVALID`).
     */
    public suspend fun lockHolder(name: String): LockHolder? = holderOf(open(), name)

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
     * Lists the databases: first `main`, then the others by name. A device has only its own.
     *
     * @throws QuorumliteException.Unavailable if the node's consistency level cannot be met.
     */
    public suspend fun databases(): List<String> = call { it.databases() }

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
     * Deletes a database on all nodes and devices, with its feeds and keys.
     *
     * @throws QuorumliteException.Config if there is none (`CONFIG_DATABASE_UNKNOWN`), or for `main`
     *   (`CONFIG_INVALID`).
     */
    public suspend fun dropDatabase(name: String): Unit = call { it.dropDatabase(text(name, "name")) }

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

    /** Lists the cluster's members and checks whether each is reachable. */
    public suspend fun members(): List<Member> = call { it.members() }.map { it.toPublic() }

    /**
     * Waits for a leader and returns its ID.
     *
     * @throws QuorumliteException.Unavailable if there is still no leader at the timeout (`NO_LEADER`).
     */
    public suspend fun waitForLeader(timeout: Duration? = null): String =
        call { it.waitForLeader(seconds(timeout, "timeout")) }

    /**
     * Transfers leadership to another voter and waits until it is the leader.
     *
     * @throws QuorumliteException.Config if the target is not a voter, is unreachable, or lags behind.
     * @throws QuorumliteException.Unavailable if the target did not take over (`NOT_READY`).
     */
    public suspend fun transferLeadership(nodeId: String, timeout: Duration? = null): Unit =
        call { it.transferLeadership(text(nodeId, "nodeId"), seconds(timeout, "timeout")) }

    /**
     * Disconnects from the cluster until [resume]. A leader first transfers leadership. Idempotent.
     *
     * Local reads and live queries keep working. Calls that need another node fail with
     * `SUSPENDED` by their timeout. This affects all handles of the node.
     *
     * @throws QuorumliteException.Unavailable if the node has stopped after a failure.
     */
    public suspend fun suspend(): Unit = call { it.setSuspended(true) }

    /**
     * Ends a suspension. The node reconnects and catches up in the background. Idempotent.
     *
     * @throws QuorumliteException.Unavailable if the node has stopped after a failure.
     */
    public suspend fun resume(): Unit = call { it.setSuspended(false) }

    /**
     * Promotes a learner to voter once it has caught up.
     *
     * @throws QuorumliteException.Config if the target is not a reachable member, or the cluster already has the
     *   number of voters set by [keepVoters].
     */
    public suspend fun promote(nodeId: String, timeout: Duration? = null): Unit =
        call { it.promote(text(nodeId, "nodeId"), seconds(timeout, "timeout")) }

    /**
     * Makes a voter a learner, until it is promoted again. [force] works as for [removeMember].
     *
     * @throws QuorumliteException.Config if the node is not a member, is the last voter, or is needed for a quorum.
     */
    public suspend fun demote(nodeId: String, force: Boolean = false, timeout: Duration? = null): Unit =
        call { it.demote(text(nodeId, "nodeId"), force, seconds(timeout, "timeout")) }

    /**
     * Removes a member. It keeps its data and reports `NOT_A_MEMBER` until it is reopened with `join`.
     *
     * @param force removes it even if too few reachable voters remain; writes then wait for a majority.
     * @throws QuorumliteException.Config if the node is not a member, is the last voter, or is needed for a quorum.
     */
    public suspend fun removeMember(nodeId: String, force: Boolean = false, timeout: Duration? = null): Unit =
        call { it.removeMember(text(nodeId, "nodeId"), force, seconds(timeout, "timeout")) }

    /**
     * Removes this node from its cluster; then close it. [force] works as for [removeMember].
     *
     * @throws QuorumliteException.Config if this node is the last voter, or is needed for a quorum.
     */
    public suspend fun leave(force: Boolean = false, timeout: Duration? = null): Unit =
        call { it.leave(force, seconds(timeout, "timeout")) }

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

    /**
     * Resets the log's time, by which keys and tokens expire, to the leader's clock if it has run ahead.
     *
     * @throws QuorumliteException.Config if the cluster's time is not ahead of the leader's clock (`CONFIG_INVALID`).
     */
    public suspend fun resetClock(timeout: Duration? = null): Unit = call { it.resetClock(seconds(timeout, "timeout")) }

    /** Hashes the pages of the local databases: equal on nodes at the same index. */
    public suspend fun contentHash(): ContentHash = call { it.contentHash() }.toPublic()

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
