package io.quorumlite.sqldelight

import io.quorumlite.Database
import io.quorumlite.blocking.Connection

/** The defaults of SQLDelight's own SQLite drivers. */
private val SETTINGS = mapOf("foreign_keys" to false, "dqs_dml" to true, "dqs_ddl" to true)

/**
 * One connection for each concurrent call or transaction.
 *
 * @param anchor keeps the node open, and runs no statements.
 */
internal class ConnectionPool private constructor(private val anchor: Connection, private val url: String?) {
    constructor(database: Database) : this(Connection.open(database), null)

    // Each use of `:memory:` would open another database.
    constructor(url: String) : this(Connection.open(url), url.takeUnless { ":memory:" in it })

    val database: Database = anchor.database
    private val idle = ArrayDeque<Connection>()

    /** The last statement that set each PRAGMA. */
    private var pragmas = emptyMap<String, String>()

    /** All connections, each with the [pragmas] that it was opened with. */
    private val open = HashMap<Connection, Map<String, String>>()

    @Synchronized
    fun acquire(): Connection {
        // Its calls fail with the usual error.
        if (anchor.isClosed) return anchor
        idle.removeLastOrNull()?.let { return it }
        val connection = if (url == null) Connection.open(database, SETTINGS) else Connection.open(url, SETTINGS)
        open[connection] = pragmas
        pragmas.values.forEach { connection.execute(it).close() }
        return connection
    }

    /** Takes [connection] back, and rolls back its transaction if it has one. */
    fun release(connection: Connection) {
        synchronized(this) {
            if (open[connection] == pragmas && !connection.inTransaction) return idle.addLast(connection)
            open.remove(connection)
        }
        connection.close()
    }

    /** Applies [sql], which has changed the setting [name], to all later calls, which cannot choose their connection. */
    @Synchronized
    fun share(name: String, sql: String) {
        pragmas = pragmas + (name to sql)
        idle.toList().also { idle.clear() }.forEach(::release)
    }

    @Synchronized
    fun close() {
        open.keys.forEach(Connection::close)
        open.clear()
        idle.clear()
        anchor.close()
    }
}
