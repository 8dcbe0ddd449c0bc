package io.quorumlite

import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.SessionOptions
import io.quorumlite.ffi.TransactionOptions
import java.io.InputStream
import java.io.OutputStream
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow

/**
 * A member of a cluster, or a standalone database, inside this process; made by [Quorumlite.open].
 * Safe for use by any number of coroutines and threads.
 *
 * A call whose coroutine is cancelled returns at once. It is abandoned, not undone: **cancelled does
 * not mean not written**. The same goes for timeouts. A read ends.
 *
 * Parameters are given as arguments, as a `List` or, for named ones, as a `Map`; [Statement] says what
 * they may be. A `timeout` that is left out is the node's.
 */
public class Node internal constructor(private val native: NativeNode) : AutoCloseable {
    private val closing = AtomicBoolean()

    private fun open(): NativeNode {
        if (closing.get()) throw closed()
        return native
    }

    /**
     * Runs one write on the cluster, from whichever node, and returns when it is committed. It is
     * retried through a change of leader within the timeout, and never applied twice.
     *
     * @param key an idempotency key: a text that you choose for this write and no other one. Asked for again
     *   with it, within a day, from whichever process, a write that was applied is not applied again, and
     *   returns what it returned first. One that failed leaves its key free.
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
        val native = open()
        return outcome { result(native.execute(statement, seconds, checked)) }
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
        return outcome { native.executeBatch(checked, seconds, name).map(::result) }
    }

    /**
     * Takes a write into a queue, and returns at once; [QueuedWrite.await] has the result. Queued writes go
     * together, hundreds at a time, yet each for itself: one that fails takes no other with it. Each is applied
     * exactly once, in the order of the calls, and tried until it is. A failure that nobody waits for is only
     * logged.
     *
     * The queue is in memory: what was not sent is lost with the process; [shutdown] writes what is in it,
     * within 5 seconds. With 16,384 writes or 16 MiB in it this waits until there is room.
     *
     * @param timeout how long it waits for room; then it throws [QuorumliteException.Busy].
     * @param key as for [execute].
     */
    public suspend fun enqueue(
        sql: String,
        vararg params: Any?,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params.asList()), timeout, key)

    /** Takes a write into the queue, with positional parameters. */
    public suspend fun enqueue(
        sql: String,
        params: List<Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params), timeout, key)

    /** Takes a write into the queue, with named parameters. */
    public suspend fun enqueue(
        sql: String,
        params: Map<String, Any?>,
        timeout: Duration? = null,
        key: String? = null,
    ): QueuedWrite = enqueue(Statement(sql, params), timeout, key)

    private suspend fun enqueue(s: Statement, timeout: Duration?, key: String?): QueuedWrite {
        val (statement, seconds) = statement(s) to seconds(timeout, "timeout")
        val checked = key?.let { text(it, "key") }
        val native = open()
        return outcome { QueuedWrite(native.enqueue(statement, seconds, checked)) }
    }

    /** Waits until all writes that were enqueued before have their results, whatever these are. */
    public suspend fun flush(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        outcome { native.flush(seconds) }
    }

    /**
     * Reads; a result of at most 64 MiB. Cancelled, the read ends at once, here or on the leader.
     *
     * @param consistency how fresh the answer must be; by default the node's level.
     * @param maxStaleness no answer ([QuorumliteException.Unavailable]) if the data of this node
     *   is older; for [Consistency.NONE] and [Consistency.SESSION].
     */
    public suspend fun query(
        sql: String,
        vararg params: Any?,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
    ): Rows = query(Statement(sql, params.asList()), consistency, maxStaleness, timeout)

    /** Reads, with positional parameters. */
    public suspend fun query(
        sql: String,
        params: List<Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
    ): Rows = query(Statement(sql, params), consistency, maxStaleness, timeout)

    /** Reads, with named parameters. */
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
        val native = open()
        return endable { native.query(statement, options, it)?.let(::rows) }
    }

    /**
     * Reads a result of any size, row by row, with a few hundred rows of it in memory at a time.
     *
     * The read begins when the flow is collected, anew for each collector, and ends with the collecting:
     * after the last row, after `take(n)`, when it is cancelled, and by an exception. All rows of one
     * collector are of one state of the database, that of the beginning. A collector that is in the
     * middle when the node is closed gets [QuorumliteException.Closed].
     *
     * Collect without long pauses: SQLite's write-ahead log grows meanwhile, and a read that holds it up
     * for too long is ended ([QuorumliteException.Busy]).
     *
     * @param sql exactly one SQL statement that does not write.
     * @param consistency as for [query].
     * @param maxStaleness as for [query].
     * @param timeout for the beginning, and for each time that rows are waited for.
     * @param idleTimeout after so long a time in which no row was asked for, the read ends; 5 minutes by
     *   default.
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

    /** Reads a result of any size, with positional parameters. */
    public fun queryStream(
        sql: String,
        params: List<Any?>,
        consistency: Consistency? = null,
        maxStaleness: Duration? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
    ): Flow<Row> =
        queryStream(Statement(sql, params), consistency, maxStaleness, timeout, idleTimeout)

    /** Reads a result of any size, with named parameters. */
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
        // Now, as for other calls; the list or map of the caller may change later.
        val statement = statement(s)
        val options = readOptions(consistency, maxStaleness, timeout, idleTimeout)
        return rowFlow { open().queryStream(statement, options, it) }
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
     * **[work] may run more than once**: where others came first with something that it should have seen, all
     * of it runs again. So it should do nothing outside of the transaction that must not be repeated. What it
     * throws rolls back, and is thrown on; so does a cancelled coroutine.
     *
     * @param retries how often [work] runs again after conflicts, at most. After two of them it has its turn,
     *   in which others wait.
     * @param readOnly it only reads, all of one state of the database.
     * @param consistency how fresh that state is; by default the node's level.
     * @param mode what is done about others who write at the same time.
     * @param timeout for each call.
     * @param idleTimeout after so long a time without a statement the state is given up; 5 seconds by default.
     * @param totalTimeout the same after so long a time in all; 60 seconds by default.
     * @param key an idempotency key, as for [execute]. A transaction whose key has committed before is not run
     *   again: it throws [QuorumliteException.Config] with the code `CONFIG_KEY_COMMITTED`.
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
                mode =
                    when (mode) {
                        TransactionMode.OPTIMISTIC -> io.quorumlite.ffi.TransactionMode.OPTIMISTIC
                        TransactionMode.IMMEDIATE -> io.quorumlite.ffi.TransactionMode.IMMEDIATE
                    },
                readOnly = readOnly,
                consistency = consistency?.toNative(),
                timeout = seconds(timeout, "timeout"),
                idleTimeout = seconds(idleTimeout, "idleTimeout"),
                totalTimeout = seconds(totalTimeout, "totalTimeout"),
                key = key?.let { text(it, "key") },
            )
        val native = open()
        return runTransaction(immediate { native.attempts(options) }, work)
    }

    /**
     * Opens a session, in which BEGIN, COMMIT and their like are statements, for tools that were written for SQLite.
     * There may be any number of them. In an application, [transaction] is simpler.
     *
     * @param consistency how fresh its reads are, and the state at which a transaction begins; by default the
     *   node's level.
     * @param timeout for each statement.
     * @param idleTimeout after so long a time without a statement the state of a transaction is given up; 60 seconds
     *   by default.
     * @param totalTimeout the same after so long a time in all; 5 minutes by default.
     * @param after it sees at least this log index: the [Session.index] of another session, on any node.
     */
    public fun session(
        consistency: Consistency? = null,
        timeout: Duration? = null,
        idleTimeout: Duration? = null,
        totalTimeout: Duration? = null,
        after: Long = 0,
    ): Session {
        require(after >= 0) { "after must be an index in the log, not $after" }
        val options =
            SessionOptions(
                consistency = consistency?.toNative(),
                timeout = seconds(timeout, "timeout"),
                idleTimeout = seconds(idleTimeout, "idleTimeout"),
                totalTimeout = seconds(totalTimeout, "totalTimeout"),
                after = after.toULong(),
            )
        val native = open()
        return Session(immediate { native.session(options) })
    }

    /**
     * Runs many statements in one text, such as what `.dump` of the `sqlite3` shell writes. Without a BEGIN and COMMIT
     * of its own it is one transaction, all or nothing. One of more than 16 MB or 100,000 statements goes in pieces,
     * each all or nothing. An error names the line. [timeout] is for each write, 60 seconds by default.
     */
    public suspend fun executeScript(script: String, timeout: Duration? = null): ScriptSummary {
        val (checked, seconds) = text(script, "script") to seconds(timeout, "timeout")
        val native = open()
        return outcome { summary(native.executeScript(checked, seconds)) }
    }

    /** Runs a script from a file of any size; `SCRIPT_READ` where it cannot be read. */
    public suspend fun executeScriptFile(path: String, timeout: Duration? = null): ScriptSummary {
        val (checked, seconds) = path(path, "path") to seconds(timeout, "timeout")
        val native = open()
        return outcome { summary(native.executeScriptFile(checked, seconds)) }
    }

    /**
     * Writes the database of this node into a file that everything opens that knows SQLite, while everything goes on.
     * It is of one state, with all that was written and read here before. Under its name it is there complete and
     * checked, or not at all.
     *
     * @param overwrite whether a file that has the name already is replaced; otherwise it is an error
     *   (`CONFIG_BACKUP_EXISTS`).
     * @param vacuum whether free pages are left out, for which it is written once more.
     * @param compress whether it is compressed with gzip; [load], [Config.boot] and [executeScriptFile] take it as it is.
     * @param after it has at least all up to this log index, such as that of a write on another node.
     * @param progress is told now and then how far it is. What it throws ends the backup.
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
        return follow(open().beginBackup(checked, options), null, progress)
    }

    /**
     * Writes such a backup to a stream, which may block, and is flushed and left open. It gets its first byte when all
     * are checked, in the data directory; only the return of this call says that it has got them all.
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
        return follow(open().beginBackup(null, options), to, progress)
    }

    /**
     * Replaces the whole content of the database, on all nodes, by that of an SQLite file: a backup, or a database that
     * was never replicated. Everybody reads and writes the old content until then; what the file has that cannot be
     * replicated is refused before anything changes.
     */
    public suspend fun load(path: String): BackupSummary {
        val checked = path(path, "path")
        val native = open()
        return summary(endable { native.load(checked, it) })
    }

    /**
     * Loads such a file from a stream, which may block, and is left open. It is read to its end first, into the data
     * directory: a stream that breaks changes nothing.
     */
    public suspend fun load(from: InputStream): BackupSummary = fill(open().beginLoad(), from)

    /** Tells what this node knows about itself and its cluster; never waits. */
    public fun status(): Status {
        val native = open()
        return immediate { native.status().toPublic() }
    }

    /**
     * Follows who leads, who joins and leaves, who does not answer, and what is wrong. Each collector begins
     * with who leads, if somebody does, and with what is wrong then; the flow ends when the node is closed.
     */
    public fun events(): Flow<Event> = eventFlow { open().events() }

    /**
     * Takes the lock [name], of which there is one in the whole cluster, and waits while somebody else has it. It is not
     * reentrant. A coroutine that is cancelled meanwhile holds nothing.
     *
     * @param ttl for how long it stays taken after its holder was last heard of; 15 seconds by default.
     * @param timeout how long to wait for it (`TIMEOUT_LOCK`).
     */
    public suspend fun lock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock =
        checkNotNull(takeLock(open(), name, ttl, timeout, wait = true))

    /** As [lock], but gives null where somebody else has it. */
    public suspend fun tryLock(name: String, ttl: Duration? = null, timeout: Duration? = null): Lock? =
        takeLock(open(), name, ttl, timeout, wait = false)

    /** Takes a [lock], hands it to [work], and releases it however that ends; `LOCK_LOST` where it was lost before. */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration? = null,
        timeout: Duration? = null,
        work: suspend (Lock) -> T,
    ): T = whileHeld(lock(name, ttl, timeout), work)

    /** Tells who holds a lock, as fresh as a read; null where nobody does. */
    public suspend fun lockHolder(name: String): LockHolder? = holderOf(open(), name)

    /** Gives that, and then each change, until the node is closed. One who comes and goes quickly may be left out. */
    public fun watchLock(name: String): Flow<LockHolder?> = holderFlow(::open, name)

    /**
     * Applies those of [migrations] that the database has not been through, in the order of their versions, each all or
     * nothing and once in the whole cluster, however many call this at the same time. When it returns, this node reads
     * the new schema.
     *
     * @param dryRun runs all that are pending in one transaction on this node, and rolls it back.
     * @param timeout how long to wait for others who migrate, and how long each migration may take; 10 minutes by default.
     */
    public suspend fun migrate(
        migrations: List<Migration>,
        dryRun: Boolean = false,
        timeout: Duration? = null,
    ): MigrationReport = runMigrations(open(), null, migrations, dryRun, timeout)

    /** The same with the files of a folder that are called like `0001_people.sql`. */
    public suspend fun migrate(folder: String, dryRun: Boolean = false, timeout: Duration? = null): MigrationReport =
        runMigrations(open(), path(folder, "folder"), emptyList(), dryRun, timeout)

    /** Gives the figures of this node in Prometheus's text format; never waits. */
    public fun metricsText(): String {
        val native = open()
        return immediate { native.metricsText() }
    }

    /** Lists the members of the cluster, each asked whether it answers. */
    public suspend fun members(): List<Member> {
        val native = open()
        return outcome { native.members().map { it.toPublic() } }
    }

    /** Waits until some node leads, and returns its id. */
    public suspend fun waitForLeader(timeout: Duration? = null): String {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        return outcome { native.waitForLeader(seconds) }
    }

    /** Hands leadership to another voter, and returns when it leads. */
    public suspend fun transferLeadership(nodeId: String, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        outcome { native.transferLeadership(id, seconds) }
    }

    /** Gives a learner a vote, once it has caught up. */
    public suspend fun promote(nodeId: String, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        outcome { native.promote(id, seconds) }
    }

    /** Makes a voter a learner, until it is promoted again. [force] as for [removeMember]. */
    public suspend fun demote(nodeId: String, force: Boolean = false, timeout: Duration? = null) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        outcome { native.demote(id, force, seconds) }
    }

    /**
     * Removes a member from the cluster. It keeps its data and says `NOT_A_MEMBER` from then on: close it.
     * Opened with `join` it joins again. [force] removes it also where too few of the voters that are left
     * answer: writes then wait until a majority is there.
     */
    public suspend fun removeMember(
        nodeId: String,
        force: Boolean = false,
        timeout: Duration? = null,
    ) {
        val (id, seconds) = text(nodeId, "nodeId") to seconds(timeout, "timeout")
        val native = open()
        outcome { native.removeMember(id, force, seconds) }
    }

    /** Removes this node from its cluster; then close it. [force] as for [removeMember]. */
    public suspend fun leave(force: Boolean = false, timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        outcome { native.leave(force, seconds) }
    }

    /**
     * Has the cluster keep so many [voters] by itself (3, 5, 7 or 9), or with `null` no longer: a setting of
     * the cluster, the same on all nodes. Members beyond that number are learners; one of them votes in place
     * of a voter that was away for [replaceAfter] (30 seconds by default), until that has been back for as
     * long. A member that is away, and does not vote, is removed after [removeAfter]; never by default.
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
        outcome { native.keepVoters(count, replace, remove, seconds) }
    }

    /**
     * Takes back, on all nodes, the commands at the log index [index] of [Status.halted], which no node
     * could apply. [force] leaves out what the other members say that they have applied. Returns when
     * this node has gone on beyond it.
     */
    public suspend fun voidCommand(index: Long, force: Boolean = false, timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        outcome { native.voidCommand(index.toULong(), force, seconds) }
    }

    /** Tries the command before which this node has halted once more, on this node alone. */
    public suspend fun retryApply(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        outcome { native.retryApply(seconds) }
    }

    /** Lets `CURRENT_TIMESTAMP` go back to the leader's clock, which it was ahead of. */
    public suspend fun resetClock(timeout: Duration? = null) {
        val seconds = seconds(timeout, "timeout")
        val native = open()
        outcome { native.resetClock(seconds) }
    }

    /** Hashes the logical content of the local database: equal on nodes at the same index. */
    public suspend fun contentHash(): ContentHash {
        val native = open()
        return outcome { native.contentHash().toPublic() }
    }

    /** Whether [shutdown] or [close] was called on this handle. */
    public val isClosed: Boolean get() = closing.get()

    /**
     * Stops the node and releases its directory. Again is harmless, and waits for the same end.
     * Another handle on the same directory, from another `open`, goes on working. Cancelled, it goes
     * on closing.
     *
     * Throws [QuorumliteException.Timeout] (`QUEUE_NOT_WRITTEN`) where the node is closed, but not all writes
     * that were enqueued could be written in time.
     */
    public suspend fun shutdown() {
        closing.set(true)
        try {
            unlessGone { outcome { native.shutdown() } }
        } catch (e: QuorumliteException) {
            native.destroy()
            throw e
        }
        native.destroy()
    }

    /**
     * Like [shutdown], but blocks the calling thread, for at most ten seconds; after that the node
     * goes on closing in the background. For `use { }`. On a thread that must not block (Android's
     * main thread) call [shutdown].
     */
    override fun close() {
        closing.set(true)
        var closed = true
        try {
            closed = unlessGone { immediate { native.closeWithin(CLOSE_BOUND) } } != false
        } finally {
            if (closed) native.destroy()
        }
    }

    /** The native half goes when the node is closed; `null` where that was before. */
    private inline fun <T> unlessGone(close: () -> T): T? =
        try {
            close()
        } catch (_: QuorumliteException.Closed) {
            null
        }

    private companion object {
        /** Seconds. */
        const val CLOSE_BOUND = 10.0
    }
}
