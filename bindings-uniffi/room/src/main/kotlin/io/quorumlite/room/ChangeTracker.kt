package io.quorumlite.room

import androidx.sqlite.SQLiteStatement
import io.quorumlite.blocking.Connection
import io.quorumlite.blocking.TableWatcher

/**
 * Answers the statements of Room's `InvalidationTracker`.
 *
 * Room creates temporary triggers that mark a row in a temporary table. Real ones would miss the
 * writes of other connections and nodes, so the marks come from a [TableWatcher] instead.
 */
internal class ChangeTracker(private val session: Connection, private val onWrite: Runnable) {
    private class Trigger(val table: String, val tableId: Int)

    private val triggers = HashMap<String, Trigger>()
    private val invalidated = HashSet<Int>()

    /** Exists while there are triggers. */
    @Volatile private var watcher: TableWatcher? = null

    /** Whether Room has created its table on this connection. */
    var isInstalled = false
        private set

    /** Returns what to run in place of [sql], or null if that is not a tracking statement. */
    fun prepare(sql: String): SQLiteStatement? {
        if (PREFIX !in sql) return null
        CREATE_TRIGGER.matchEntire(sql)?.destructured?.let { (name, table, id) ->
            return withoutRows { add(name, Trigger(table, id.toInt())) }
        }
        DROP_TRIGGER.matchEntire(sql)?.destructured?.let { (name) -> return withoutRows { remove(name) } }
        return when {
            CREATE_TABLE.matches(sql) -> withoutRows { isInstalled = true }
            sql.startsWith("INSERT OR IGNORE INTO $TABLE ") || sql == "DROP TABLE IF EXISTS $TABLE" -> withoutRows {}
            sql.startsWith("UPDATE $TABLE SET invalidated = 0") -> withoutRows { invalidated.clear() }
            sql.startsWith("SELECT * FROM $TABLE WHERE invalidated = 1") -> TrackingStatement(::selectInvalidated)
            else -> null
        }
    }

    fun close() {
        watcher?.close()
        watcher = null
    }

    private fun add(name: String, trigger: Trigger) {
        // Earlier writes must mark only the tables that were observed then.
        poll()
        if (invalidated.isNotEmpty()) onWrite.run()
        if (watcher == null) watcher = TableWatcher(session.database, onWrite)
        triggers[name] = trigger
    }

    private fun remove(name: String) {
        triggers.remove(name)
        if (triggers.isEmpty()) close()
    }

    private fun poll() {
        val written = watcher?.poll() ?: return
        triggers.values.filter { written.test(it.table) }.mapTo(invalidated) { it.tableId }
    }

    private fun selectInvalidated(): List<Int> {
        poll()
        return invalidated.toList()
    }

    private fun withoutRows(action: () -> Unit) = TrackingStatement {
        action()
        emptyList()
    }

    private companion object {
        const val PREFIX = "room_table_modification_"
        const val TABLE = "${PREFIX}log"
        val CREATE_TABLE = Regex("CREATE (?:TEMP)? TABLE IF NOT EXISTS $TABLE .*")
        val CREATE_TRIGGER =
            Regex("CREATE (?:TEMP)? TRIGGER IF NOT EXISTS `($PREFIX.+)` AFTER \\w+ ON `(.+)` BEGIN .* table_id = (\\d+) .*")
        val DROP_TRIGGER = Regex("DROP TRIGGER IF EXISTS `($PREFIX.+)`")
    }
}

/**
 * A tracking statement, whose rows are table IDs. It does not use the session, because Room ignores
 * its errors: a read that failed without a leader would lose a change.
 */
private class TrackingStatement(private val run: () -> List<Int>) : SQLiteStatement by DriverStatement(0, ::emptyList, { null }) {
    private var rows: Iterator<Int>? = null
    private var tableId = 0

    override fun step(): Boolean {
        rows = (rows ?: translateErrors(run).iterator()).takeIf { it.hasNext() }
        tableId = rows?.next() ?: return false
        return true
    }

    override fun getLong(index: Int): Long = tableId.toLong()

    override fun getInt(index: Int): Int = tableId

    override fun reset() {
        rows = null
    }
}
