package io.quorumlite

import io.quorumlite.ffi.AsyncCall
import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.SessionOptions
import io.quorumlite.ffi.TransactionOptions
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
 * A cancelled call returns at once, and a read stops. But **cancelled does not mean not written**, and neither
 * does a timeout.
 *
 * Pass parameters as arguments, as a `List` or, by name, as a `Map`; [Statement] lists their types. `timeout`
 * defaults to [Config.timeout].
 *
 * Any call that needs the cluster may throw [QuorumliteException.Unavailable] or [QuorumliteException.Timeout].
 * Calls on a closed node throw [QuorumliteException.Closed].
 */
public class Node internal constructor(private val native: NativeNode) : AutoCloseable {
    private val closing = AtomicBoolean()
    private val direct = Direct(native.directKey(), native)

    internal fun open(): NativeNode {
        if (closing.get()) throw closedError()
        return native
    }

    /**
     * Runs one write on the cluster and returns when it is committed. Any node accepts writes. A write is
     * retried across leader changes and applied at most once.
     *
     * @param key an idempotency key, unique to this write. If any process repeats an applied write with the
     *   same key within a day, it gets the first result. A failed write does not use up its key.
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Constraint if a constraint fails.
     * @throws QuorumliteException.Timeout if the deadline passes. The code says whether the write may still be
     *   applied.
     * @throws QuorumliteException.Config if the key was used for another write.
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

    /** Runs several statements as one write, all or nothing, with a result for each. [key] as for [execute]. */
    public suspend fun executeBatch(
        statements: List<Statement>,
        timeout: Duration? = null,
        key: String? = null,
    ): List<ExecuteResult> {
        val (checked, seconds) = statements(statements) to seconds(timeout, "timeout")
        val name = key?.let { text(it, "key") }
        val native = open()
        return detachable { native.executeBatch(checked, seconds, name).map(::result) }
    }

    /**
     * Queues a write and returns without waiting for its commit. Queued writes are sent in groups but succeed
     * or fail independently. Each is retried until it is applied, exactly once and in call order.
     * [QueuedWrite.await] returns the result; otherwise a failure is only logged.
     *
     * The queue is in memory, so unsent writes are lost if the process dies. [shutdown] drains it for up to 5
     * seconds.
     *
     * @param key as for [execute].
     * @throws QuorumliteException.Busy if the queue stays full (16,384 writes or 16 MiB) for [timeout].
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
        val native = open()
        return detachable { QueuedWrite(native.enqueue(statement, seconds, checked)) }
    }

    /** The durable outbox of this node's directory. */
    public val outbox: Outbox get() = Outbox { open() }

    /** Waits until every write queued so far has succeeded or failed. */
    public suspend fun flush(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        detachable { native.flush(seconds) }
    }

    /**
     * Runs a query and returns all its rows.
     *
     * @param consistency how fresh the result must be; by default the node's level.
     * @param maxStaleness the maximum age of this node's data, for [Consistency.NONE] and
     *   [Consistency.SESSION].
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Unavailable if [consistency] or [maxStaleness] cannot be met.
     * @throws QuorumliteException.Busy if the result exceeds 64 MiB: use [queryStream].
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
     * @param sql one read-only statement.
     * @param consistency as for [query].
     * @param maxStaleness as for [query].
     * @param timeout for the start, and for each wait for rows.
     * @param idleTimeout how long the stream may go unread; 5 minutes by default.
     * @throws QuorumliteException.Busy while collecting, if the read blocks checkpoints too long.
     * @throws QuorumliteException.Closed while collecting, if the node closes.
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
     * @param sql one read-only statement.
     * @throws QuorumliteException.Sql while collecting, if the SQL is or becomes invalid.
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
     * Runs [work] in a transaction that reads, decides and writes, commits it, and returns what [work]
     * returned:
     *
     *     val left = node.transaction { tx ->
     *         val left = tx.query("SELECT balance FROM account WHERE id = 1")[0].long(0) - 30
     *         tx.execute("UPDATE account SET balance = ? WHERE id = 1", left)
     *         left
     *     }
     *
     * **[work] may run more than once**, if a concurrent write changes what it read (optimistic concurrency), so
     * avoid side effects. An exception or a cancellation rolls the transaction back.
     *
     * @param retries the maximum number of retries. After two conflicts it takes the write lock.
     * @param readOnly only reads, from one snapshot.
     * @param consistency how fresh the snapshot is; by default the node's level.
     * @param mode how concurrent writes are handled.
     * @param timeout for each call.
     * @param idleTimeout how long an idle transaction keeps its snapshot or the write lock; 5 seconds by default.
     * @param totalTimeout how long it keeps its snapshot in total; 60 seconds by default.
     * @param key an idempotency key, as for [execute].
     * @throws QuorumliteException.Conflict if the last retry conflicts too.
     * @throws QuorumliteException.Config if [key] has already committed (`CONFIG_KEY_COMMITTED`).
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
        require(retries >= 0) { "retries must be 0 or more, not $retries" }
        val options =
            TransactionOptions(
                retries = retries.toUInt(),
                mode = mode.toNative(),
                readOnly = readOnly,
                consistency = consistency?.toNative(),
                timeout = seconds(timeout, "timeout"),
                idleTimeout = seconds(idleTimeout, "idleTimeout"),
                totalTimeout = seconds(totalTimeout, "totalTimeout"),
                key = key?.let { text(it, "key") },
            )
        val native = open()
        return runTransaction(mapErrors { native.attempts(options) }, work)
    }

    /**
     * Opens a SQLite-style connection, in which BEGIN and COMMIT are statements. It suits drivers and tools; in
     * an application, [transaction] is simpler.
     *
     * @param consistency how fresh its reads and transaction snapshots are; by default the node's level.
     * @param timeout for each statement.
     * @param idleTimeout how long an idle transaction keeps its snapshot or the write lock; 60 seconds by default.
     * @param totalTimeout how long a transaction may last; unlimited by default.
     * @param after the lowest log index that it must see, such as another session's [Session.index].
     * @param transactionMode the mode of a plain BEGIN.
     */
    public fun session(
        consistency: Consistency? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
        totalTimeout: Duration? = null,
        after: Long = 0,
        transactionMode: TransactionMode = TransactionMode.DEFERRED,
    ): Session {
        require(after >= 0) { "after must be an index in the log, not $after" }
        val options =
            SessionOptions(
                consistency = consistency?.toNative(),
                timeout = seconds(timeout, "timeout"),
                idleTimeout = seconds(idleTimeout, "idleTimeout"),
                totalTimeout = seconds(totalTimeout, "totalTimeout"),
                after = after.toULong(),
                transactionMode = transactionMode.toNative(),
            )
        val native = open()
        return Session(mapErrors { native.session(options) })
    }

    /**
     * Runs an SQL script, such as `.dump` output. Without its own BEGIN and COMMIT it is one
     * transaction, whatever its size. Errors name the line.
     * [timeout] is per write; 60 seconds by default.
     */
    public suspend fun executeScript(script: String, timeout: Duration? = null): ScriptSummary {
        val (checked, seconds) = text(script, "script") to seconds(timeout, "timeout")
        val native = open()
        return detachable { summary(native.executeScript(checked, seconds)) }
    }

    /** Runs a script file of any size. Fails with `SCRIPT_READ` if the file is unreadable. */
    public suspend fun executeScriptFile(path: String, timeout: Duration? = null): ScriptSummary {
        val (checked, seconds) = path(path, "path") to seconds(timeout, "timeout")
        val native = open()
        return detachable { summary(native.executeScriptFile(checked, seconds)) }
    }

    /**
     * Writes a consistent backup of this node's database while the node keeps serving. It includes everything
     * written or read here before. The file appears only once it is complete and verified.
     *
     * @param overwrite replaces an existing file.
     * @param vacuum omits free pages, at the cost of a second pass.
     * @param compress uses gzip, which [load], [Config.boot] and [executeScriptFile] accept.
     * @param after the lowest log index that the backup must include.
     * @param progress is called periodically. An exception from it aborts the backup.
     * @throws QuorumliteException.Config if the path is unusable, or exists and [overwrite] is false.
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
     * Replaces the database on all nodes with the content of an SQLite file. Reads and writes use the old
     * content until the switch.
     *
     * @throws QuorumliteException.Config if the file is unreadable or cannot be replicated. Nothing changes.
     */
    public suspend fun load(path: String): BackupSummary {
        val checked = path(path, "path")
        val native = open()
        return summary(cancellable { native.load(checked, it) })
    }

    /**
     * Loads an SQLite file from a stream, which may block and is left open. The stream is first
     * copied to the data directory, so a read error changes nothing.
     */
    public suspend fun load(from: InputStream): BackupSummary = runUpload(open().beginLoad(), from)

    /** Whether this process runs the node, as opposed to calling the process that does. */
    public fun isOwner(): Boolean {
        val native = open()
        return mapErrors { native.isOwner() }
    }

    /** Returns the state of this node and its cluster, without waiting. */
    public fun status(): Status {
        val native = open()
        return mapErrors { native.status().toPublic() }
    }

    /**
     * Streams leader changes, membership changes and failures until the node closes. Each collector first gets
     * the current leader and any current failures.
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
     *   existing one (`CONFIG_FEED_EXISTS`).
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
        val native = open()
        detachable { native.createFeed(checked, tableNames, snapshot, limit, endpoint) }
    }

    /** Deletes a feed and its records. Fails with `CONFIG_FEED_UNKNOWN` if it does not exist. */
    public suspend fun dropFeed(name: String) {
        val checked = text(name, "name")
        val native = open()
        detachable { native.dropFeed(checked) }
    }

    /** Lets a cluster that was restored from a backup send the webhook of the feed [name]. */
    public suspend fun resumeFeed(name: String) {
        val checked = text(name, "name")
        val native = open()
        detachable { native.resumeFeed(checked) }
    }

    /** Lists the feeds with their positions and lag. */
    public suspend fun feeds(): List<FeedInfo> {
        val native = open()
        return detachable { native.feeds().map { it.toPublic() } }
    }

    /**
     * Opens a consumer of the feed [name], which starts after the last acknowledgement. If another consumer is
     * active, this returns a standby.
     *
     * @throws QuorumliteException.Config if the feed does not exist or has a webhook.
     */
    public suspend fun feed(name: String): Feed {
        val checked = text(name, "name")
        val native = open()
        return Feed(name, openHandle { native.feed(checked, it) })
    }

    /**
     * Returns a [Config.token], with which one device replicates the whole database. The cluster keeps only its
     * hash, so it cannot be shown again. See docs/devices.md.
     *
     * @param name the device's name: 1 to 64 characters from `a-z A-Z 0-9 . _ -`. If it exists, its token is
     *   replaced and the device keeps its outbox.
     * @param expires the lifetime from now. By default there is no limit.
     * @throws QuorumliteException.Config if an argument is invalid, or the node has no secret or certificates.
     */
    public suspend fun issueToken(name: String, rights: Rights = Rights.READ, expires: Duration? = null): String {
        val checked = text(name, "name")
        val native = open()
        return detachable { native.issueToken(checked, rights.toNative(), expires?.toDouble(DurationUnit.SECONDS)) }
    }

    /** Revokes a token and disconnects its device. Fails with `CONFIG_TOKEN_UNKNOWN` if it does not exist. */
    public suspend fun revokeToken(name: String) {
        val checked = text(name, "name")
        val native = open()
        detachable { native.revokeToken(checked) }
    }

    /** Lists the device tokens by name, including expired ones. */
    public suspend fun tokens(): List<TokenInfo> {
        val native = open()
        return detachable { native.tokens().map { it.toPublic() } }
    }

    /**
     * Acquires the cluster-wide lock [name], waiting while it is held. The lock is not reentrant. A coroutine
     * that is cancelled while waiting holds nothing.
     *
     * @param ttl how long the lock stays held after its last renewal; 15 seconds by default.
     * @throws QuorumliteException.Timeout if it is not acquired within [timeout].
     */
    public suspend fun lock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock =
        checkNotNull(takeLock(open(), name, ttl, timeout, wait = true))

    /** Like [lock], but returns null if the lock is held. */
    public suspend fun tryLock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock? =
        takeLock(open(), name, ttl, timeout, wait = false)

    /** Runs [work] under a [lock] and always releases it. Throws `LOCK_LOST` if it was lost. */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration? = null,
        timeout: Duration? = null,
        work: suspend (Lock) -> T,
    ): T = whileHeld(lock(name, ttl, timeout), work)

    /** Returns a lock's holder at the node's consistency level, or `null` if it is free. */
    public suspend fun lockHolder(name: String): LockHolder? = holderOf(open(), name)

    /** Streams a lock's holder and each change until the node closes. Brief holders may be missed. */
    public fun watchLock(name: String): Flow<LockHolder?> = holderFlow(::open, name)

    /**
     * Applies the pending [migrations] in version order, each atomically and once per cluster, even
     * with concurrent callers. On return, this node sees the new schema.
     *
     * @param dryRun runs them in one local transaction and rolls it back.
     * @param timeout for each migration, and for awaiting other callers; 10 minutes by default.
     */
    public suspend fun migrate(
        migrations: List<Migration>,
        dryRun: Boolean = false,
        timeout: Duration? = null,
    ): MigrationReport = runMigrations(open(), null, migrations, dryRun, timeout)

    /** Applies the migration files in a folder, named like `0001_people.sql`. */
    public suspend fun migrate(folder: String, dryRun: Boolean = false, timeout: Duration? = null): MigrationReport =
        runMigrations(open(), path(folder, "folder"), emptyList(), dryRun, timeout)

    /** Returns this node's metrics in Prometheus's text format; never waits. */
    public fun metricsText(): String {
        val native = open()
        return mapErrors { native.metricsText() }
    }

    /** Lists the cluster's members and checks whether each is reachable. */
    public suspend fun members(): List<Member> {
        val native = open()
        return detachable { native.members().map { it.toPublic() } }
    }

    /** Waits for a leader and returns its ID. */
    public suspend fun waitForLeader(timeout: Duration? = null): String {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        return detachable { native.waitForLeader(seconds) }
    }

    /** Transfers leadership to another voter and waits until it is the leader. */
    public suspend fun transferLeadership(nodeId: String, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        detachable { native.transferLeadership(id, seconds) }
    }

    /**
     * Disconnects from the cluster until [resume]. A leader first transfers leadership. Idempotent.
     *
     * Local reads and live queries keep working. Calls that need another node fail with
     * `SUSPENDED` by their timeout. This affects all handles of the node.
     */
    public suspend fun suspend() {
        val native = open()
        detachable { native.setSuspended(true) }
    }

    /** Ends a suspension. The node reconnects and catches up in the background. Idempotent. */
    public suspend fun resume() {
        val native = open()
        detachable { native.setSuspended(false) }
    }

    /** Promotes a learner to voter once it has caught up. */
    public suspend fun promote(nodeId: String, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        detachable { native.promote(id, seconds) }
    }

    /** Makes a voter a learner, until it is promoted again. [force] as for [removeMember]. */
    public suspend fun demote(nodeId: String, force: Boolean = false, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        detachable { native.demote(id, force, seconds) }
    }

    /**
     * Removes a member. It keeps its data and reports `NOT_A_MEMBER` until it is reopened with `join`.
     *
     * @param force removes it even if too few reachable voters remain; writes then wait for a majority.
     * @throws QuorumliteException.Config if the member is unknown, is the last voter, or is needed for a
     *   quorum.
     */
    public suspend fun removeMember(
        nodeId: String,
        force: Boolean = false,
        timeout: Duration? = null,
    ) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        detachable { native.removeMember(id, force, seconds) }
    }

    /** Removes this node from its cluster; then close it. [force] as for [removeMember]. */
    public suspend fun leave(force: Boolean = false, timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        detachable { native.leave(force, seconds) }
    }

    /**
     * Sets the number of [voters] that the cluster maintains (3, 5, 7 or 9); `null` disables this.
     * Other members are learners. A learner replaces a voter that is down for [replaceAfter] (30
     * seconds by default), until that voter has been back for as long. A learner that is down for
     * [removeAfter] is removed; by default, never.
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
        val native = open()
        detachable { native.keepVoters(count, replace, remove, seconds) }
    }

    /**
     * Voids, on all nodes, the commands at the log [index] in [Status.halted], and returns once this node is
     * past it. [force] ignores what the other members report as applied.
     *
     * @throws QuorumliteException.Config if a node has applied that index, or none has halted at it.
     */
    public suspend fun voidCommand(index: Long, force: Boolean = false, timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        detachable { native.voidCommand(index.toULong(), force, seconds) }
    }

    /** Retries the command at which this node halted. Affects only this node. */
    public suspend fun retryApply(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        detachable { native.retryApply(seconds) }
    }

    /** Resets `CURRENT_TIMESTAMP` to the leader's clock if it has run ahead. */
    public suspend fun resetClock(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        detachable { native.resetClock(seconds) }
    }

    /** Hashes the logical content of the local database: equal on nodes at the same index. */
    public suspend fun contentHash(): ContentHash {
        val native = open()
        return detachable { native.contentHash().toPublic() }
    }

    /** Whether [shutdown] or [close] was called on this handle. */
    public val isClosed: Boolean get() = closing.get()

    /**
     * Stops the node and releases its directory, even if the caller is cancelled. Calling it again is harmless.
     * Other handles on the same directory keep working.
     *
     * @throws QuorumliteException.Timeout if the node closed but queued writes did not finish
     *   (`QUEUE_NOT_WRITTEN`).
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
