package io.quorumlite.blocking

import io.quorumlite.Direct
import io.quorumlite.Node
import io.quorumlite.QuorumliteException
import io.quorumlite.StatementInfo
import io.quorumlite.ffi.BlockingCall
import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.DirectRequest
import io.quorumlite.ffi.NativeConnection
import io.quorumlite.ffi.SessionCounter
import io.quorumlite.ffi.Statement
import io.quorumlite.ffi.openConnection
import io.quorumlite.info
import io.quorumlite.initialized
import io.quorumlite.mapErrors
import io.quorumlite.path
import io.quorumlite.positional
import io.quorumlite.text
import java.util.concurrent.atomic.AtomicBoolean
import java.util.concurrent.atomic.AtomicInteger
import java.util.concurrent.locks.ReentrantLock
import kotlin.concurrent.withLock

/**
 * A [io.quorumlite.Session] whose calls block the calling thread. The JDBC, Room and SQLDelight
 * drivers are built on it. Reads see every write that any node has acknowledged, unless the URL
 * sets another `consistency`.
 *
 * Calls run one at a time, and throw [QuorumliteException]. Parameters are bound by SQLite's
 * index, also if they have names; [io.quorumlite.Statement] lists their types. A `timeoutMillis`
 * other than 0 acts like an [interrupt] after that time, with the code `TIMEOUT`.
 */
public class Connection private constructor(private val native: NativeConnection, own: Node?) : AutoCloseable {
    private val direct = Direct(native.directKey(), native)
    private val lock = ReentrantLock()
    private val closed = AtomicBoolean()
    private val interrupts = AtomicInteger()

    @Volatile private var hasTransaction = false

    /** The node, for use until this connection closes. Closing a node opened by URL has no effect on connections. */
    public val node: Node by lazy { own ?: Node(mapErrors { native.node() }) }

    /** Whether [close] was called. */
    public val isClosed: Boolean get() = closed.get()

    /** Whether a transaction is open. Some errors end one. */
    @get:JvmName("inTransaction")
    public val inTransaction: Boolean get() = hasTransaction && !isClosed

    /** The rows that the last INSERT, UPDATE or DELETE changed. */
    public val changes: Long get() = count(SessionCounter.CHANGES)

    /** The total number of rows that this connection has changed, also through triggers. */
    public val totalChanges: Long get() = count(SessionCounter.TOTAL_CHANGES)

    /** The rowid that this connection last inserted, or 0. */
    public val lastInsertRowid: Long get() = count(SessionCounter.LAST_INSERT_ROWID)

    /** Returns a statement's parameters and columns without running it. Results are cached until the schema changes. */
    public fun describe(sql: String): StatementInfo =
        info((call(BlockingCall.Describe(text(sql, "sql"))) as DirectReply.Described).info)

    /** Runs one statement of any kind. Read the cursor to its end, or close it. */
    @JvmOverloads
    public fun execute(sql: String, params: Array<out Any?> = emptyArray(), timeoutMillis: Long = 0): Cursor {
        val statement = Statement(text(sql, "sql"), positional(params.asList()))
        return Cursor(this, call(BlockingCall.Execute(statement), timeoutMillis) as DirectReply.Batch, timeoutMillis)
    }

    /** Runs a write once for each of [rows], atomically, and returns the total number of changed rows. */
    @JvmOverloads
    public fun executeMany(sql: String, rows: List<Array<out Any?>>, timeoutMillis: Long = 0): Long {
        if (rows.isEmpty()) return 0
        val many = BlockingCall.ExecuteMany(text(sql, "sql"), rows.map { positional(it.asList()) })
        return (call(many, timeoutMillis) as DirectReply.Counted).count
    }

    /** Like [executeMany], but slower, and returns the number of changed rows for each of [rows]. */
    @JvmOverloads
    public fun executeBatch(sql: String, rows: List<Array<out Any?>>, timeoutMillis: Long = 0): LongArray {
        if (rows.isEmpty()) return LongArray(0)
        val each = BlockingCall.ExecuteEach(text(sql, "sql"), rows.map { positional(it.asList()) })
        return (call(each, timeoutMillis) as DirectReply.Counts).counts.toLongArray()
    }

    /** Runs statements in order until one fails, and discards their rows. The timeout applies to each. */
    @JvmOverloads
    public fun executeScript(script: String, timeoutMillis: Long = 0): Unit = lock.withLock {
        val before = interrupts.get()
        for (sql in split(script)) {
            if (interrupts.get() != before) {
                val message = "the script was interrupted; its earlier statements have run"
                throw QuorumliteException.Timeout(message, "CANCELLED", false, null, null)
            }
            execute(sql, timeoutMillis = timeoutMillis).close()
        }
    }

    /**
     * Makes the running call fail with `CANCELLED`, from any thread. That aborts an open
     * transaction: run ROLLBACK next. A COMMIT or an autocommit write continues and reports its outcome.
     */
    public fun interrupt() {
        interrupts.incrementAndGet()
        try {
            native.interrupt()
        } catch (_: IllegalStateException) {
            // The connection is closed.
        }
    }

    /** Stops the running call, rolls back, closes the cursors and releases the node, from any thread. Idempotent. */
    override fun close() {
        if (closed.getAndSet(true)) return
        try {
            mapErrors { native.end() }
        } finally {
            native.destroy()
        }
    }

    internal fun checkOpen() {
        if (isClosed) {
            throw QuorumliteException.Closed("the connection is closed: open another one", "CLOSED", false, null, null)
        }
    }

    private fun count(counter: SessionCounter): Long {
        checkOpen()
        return direct.count(counter)
    }

    internal fun call(call: BlockingCall, timeoutMillis: Long = 0): DirectReply = lock.withLock {
        require(timeoutMillis >= 0) { "timeoutMillis must be 0 or more, not $timeoutMillis" }
        checkOpen()
        val timeout = if (timeoutMillis == 0L) null else timeoutMillis / 1e3
        try {
            direct.call(DirectRequest.Block(call, timeout)).also {
                if (it is DirectReply.Batch) hasTransaction = it.inTransaction
            }
        } catch (e: QuorumliteException) {
            // A concurrent close must not replace the error, which may say that a write was applied.
            hasTransaction = runCatching { count(SessionCounter.IN_TRANSACTION) }.getOrNull() == 1L
            throw e
        }
    }

    public companion object {
        /**
         * Connects to a directory, `:memory:`, or a URL such as `quorumlite:/data/n1?listen=host:7001`.
         * Connections with equal options share a node, which stays open for two seconds after the last one.
         *
         * @param settings the initial values of the PRAGMAs `foreign_keys`, `dqs_dml`, `dqs_ddl`,
         *   `recursive_triggers`, `case_sensitive_like` and `legacy_alter_table`.
         */
        @JvmStatic
        @JvmOverloads
        public fun open(url: String, settings: Map<String, Boolean> = emptyMap()): Connection {
            val checked = path(url, "url")
            initialized
            return Connection(mapErrors { openConnection(checked, settings) }, null)
        }

        /** Connects to a node that the application has opened and will close. */
        @JvmStatic
        @JvmOverloads
        public fun open(node: Node, settings: Map<String, Boolean> = emptyMap()): Connection =
            Connection(mapErrors { node.open().connection(settings) }, node)

        /** The non-empty statements of a script, each with its leading comments and its semicolon. */
        @JvmStatic
        public fun split(script: String): List<String> {
            initialized
            return (Direct.global.call(DirectRequest.Split(text(script, "script"))) as DirectReply.Texts).texts
        }
    }
}
