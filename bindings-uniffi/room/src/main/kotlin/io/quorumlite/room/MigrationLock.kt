package io.quorumlite.room

import androidx.sqlite.throwSQLiteException
import io.quorumlite.QuorumliteException
import io.quorumlite.blocking.Connection

/**
 * Keeps two nodes from running the same migration.
 *
 * Room reads `user_version` before it begins the migration's transaction, and protects the gap with
 * a local file lock. So when a connection starts with Room's opening statements, the write lock is
 * taken before that read. The next statement either continues with it or releases it. If the lock is
 * unavailable, an up-to-date database still opens, and a migration checks the version again.
 */
internal class MigrationLock(private val session: Connection) {
    private val opening = OpeningStatements()

    /** The version just before Room's read. Set until the statement after that read. */
    private var version: Long? = null

    /** Call this before each statement. Returns true if it has run [sql] itself. */
    fun intercept(sql: String): Boolean {
        version?.let { expected ->
            version = null
            return afterVersionRead(sql, expected)
        }
        if (opening.isVersionRead(sql)) {
            tryLock()
            version = readVersion()
        }
        return false
    }

    private fun tryLock() {
        try {
            if (session.node.status().connected) session.execute(BEGIN).close()
        } catch (_: QuorumliteException) {
            // Reported by the migration's own BEGIN, if there is one.
        }
    }

    private fun afterVersionRead(sql: String, expected: Long): Boolean {
        if (sql != BEGIN) {
            if (session.inTransaction) session.execute("ROLLBACK").close()
            return false
        }
        if (!session.inTransaction) session.execute(BEGIN).close()
        if (readVersion() != expected) {
            session.execute("ROLLBACK").close()
            throwSQLiteException(SQLITE_SCHEMA, "another node migrated the database while it was opening: repeat the call")
        }
        return true
    }

    private fun readVersion(): Long =
        session.execute("PRAGMA user_version").use {
            it.next()
            it.getLong(0)
        }

    private companion object {
        const val BEGIN = "BEGIN EXCLUSIVE TRANSACTION"
    }
}
