package io.quorumlite.blocking

import io.quorumlite.Database
import io.quorumlite.Direct
import io.quorumlite.Node
import io.quorumlite.QuorumliteException
import io.quorumlite.StatementInfo
import io.quorumlite.closedError
import io.quorumlite.extensionPath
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

/**
 * A [io.quorumlite.Session] whose calls block the calling thread. The Room and SQLDelight drivers are
 * built on it. Reads see every write that any node has acknowledged, unless the URL sets another
 * `consistency`.
 *
 * Calls throw [QuorumliteException]. Parameters are bound by SQLite's index, also if they have names;
 * [io.quorumlite.Statement] lists their types.
 */
public class Connection private constructor(private val native: NativeConnection, private val given: Database?) : AutoCloseable {
    private val direct = Direct(native.sqlKey(), native)
    private val closed = AtomicBoolean()

    /** The database, for use until this connection closes. */
    public val database: Database by lazy { given ?: Node(mapErrors { native.node() }) }

    /** The node of [database]. Closing a node opened by URL has no effect on connections. */
    public val node: Node get() = database.node

    /** Whether [close] was called. */
    public val isClosed: Boolean get() = closed.get()

    /** Whether a transaction is open. Some errors end one. */
    @get:JvmName("inTransaction")
    public val inTransaction: Boolean get() = !isClosed && direct.count(SessionCounter.IN_TRANSACTION) != 0L

    /** Returns a statement's parameters and columns without running it. */
    public fun describe(sql: String): StatementInfo =
        info((call(DirectRequest.Describe(text(sql, "sql"))) as DirectReply.Described).info)

    /** Runs one statement of any kind. Read the cursor to its end, or close it. */
    @JvmOverloads
    public fun execute(sql: String, params: Array<out Any?> = emptyArray()): Cursor {
        val statement = Statement(text(sql, "sql"), positional(params.asList()))
        val request = DirectRequest.Execute(statement)
        val reply = if (given == null) call(request) else given.tracer.trace({ sql }) { call(request) }
        return Cursor(this, reply as DirectReply.Batch)
    }

    /** How another copy of SQLite, such as sqlite-jdbc's, uses this database for as long as this connection is open. */
    public fun file(): DatabaseFile = mapErrors { native.file() }.let { DatabaseFile(extensionPath, it.path, it.pragma) }

    /** Stops the running call, rolls back and releases the node, from any thread. Idempotent. */
    override fun close() {
        if (closed.getAndSet(true)) return
        try {
            mapErrors { native.end() }
        } finally {
            native.destroy()
        }
    }

    internal fun checkOpen() {
        if (isClosed) throw closedError("the connection is closed: open another one")
    }

    private fun call(request: DirectRequest): DirectReply {
        checkOpen()
        return direct.call(request)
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

        /** Connects to a database of a node that the application has opened and will close. */
        @JvmStatic
        @JvmOverloads
        public fun open(database: Database, settings: Map<String, Boolean> = emptyMap()): Connection =
            Connection(mapErrors { database.open().connection(settings) }, database)
    }
}

/**
 * The result of [Connection.file].
 *
 * @property extension the library to load into that SQLite once, with the entry point `sqlite3_quorumlite_init`.
 * @property path the file to open then.
 * @property pragma the first statement to run on it.
 */
public class DatabaseFile internal constructor(public val extension: String, public val path: String, public val pragma: String)
