package io.quorumlite.room

import androidx.sqlite.throwSQLiteException

/**
 * Lets Room open a schema that it does not own.
 *
 * Room accepts only its own version and identity hash, or tables that equal its entities exactly. The
 * driver knows none of them. So it reports an empty database, skips the transaction in which Room
 * creates one, and gives back the hash that Room tried to store. Nothing is written or locked.
 */
internal class ServerSchema {
    private enum class Phase { NONE, CREATING, CHECKING }

    private val opening = OpeningStatements()
    private var phase = Phase.NONE

    /** Known once Room has created its last table. */
    private var hash: String? = null

    /** Call this with each statement of one connection. Returns what to run for [sql], or null to skip it. */
    fun rewrite(sql: String): String? =
        when {
            opening.isVersionRead(sql) -> "SELECT 0".also { phase = Phase.CREATING }
            phase == Phase.CREATING -> create(sql)
            phase == Phase.CHECKING && sql == HAS_MASTER_TABLE -> "SELECT 1"
            phase == Phase.CHECKING && sql == READ_HASH -> "SELECT '$hash'".also { phase = Phase.NONE }
            else -> sql
        }

    private fun create(sql: String): String? {
        val stored = STORE_HASH.matchEntire(sql)
        when {
            stored != null -> hash = stored.groupValues[1]
            sql == "END TRANSACTION" -> phase = Phase.CHECKING
            sql == "ROLLBACK TRANSACTION" -> phase = Phase.NONE
            hash == null -> if (sql.startsWith(COUNT_TABLES)) return "SELECT 0"
            // Skipping a callback's statement would lose it, and running it would repeat it at each start.
            !sql.startsWith(CREATE_MASTER_TABLE) && !sql.startsWith(STORE_VERSION) ->
                throwSQLiteException(SQLITE_MISUSE, "with serverSchema, Callback.onCreate cannot run SQL: move it to the server's migration")
        }
        return null
    }

    private companion object {
        const val MASTER = "room_master_table"
        const val COUNT_TABLES = "SELECT count(*) FROM sqlite_master "
        const val CREATE_MASTER_TABLE = "CREATE TABLE IF NOT EXISTS $MASTER "
        const val STORE_VERSION = "PRAGMA user_version = "
        const val HAS_MASTER_TABLE = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = '$MASTER'"
        const val READ_HASH = "SELECT identity_hash FROM $MASTER WHERE id = 42 LIMIT 1"
        val STORE_HASH = Regex("INSERT OR REPLACE INTO $MASTER .*'(\\w+)'\\)")
    }
}
