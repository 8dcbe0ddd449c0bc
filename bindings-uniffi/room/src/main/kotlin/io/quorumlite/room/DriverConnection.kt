package io.quorumlite.room

import androidx.sqlite.SQLiteConnection
import androidx.sqlite.SQLiteStatement
import androidx.sqlite.throwSQLiteException
import io.quorumlite.QuorumliteException
import io.quorumlite.blocking.Connection
import io.quorumlite.blocking.Cursor

/**
 * One session, used by one thread at a time.
 *
 * Room wraps its change tracking in BEGIN IMMEDIATE. Every node would then take the cluster's write
 * lock after every write, and a `Flow` could not start offline. On Room's connections, that BEGIN is
 * therefore postponed until a statement needs the database.
 */
internal class DriverConnection(private val session: Connection, serverSchema: Boolean, onWrite: Runnable) : SQLiteConnection {
    private val tracker = ChangeTracker(session, onWrite)
    private val migrationLock = MigrationLock(session)
    private val schema = if (serverSchema) ServerSchema() else null
    private var isBeginPostponed = false

    /** Why the postponed BEGIN failed. It is repeated until the rollback, so that no later part commits alone. */
    private var beginError: QuorumliteException? = null

    override fun inTransaction(): Boolean {
        checkOpen()
        return isBeginPostponed || session.inTransaction
    }

    override fun prepare(sql: String): SQLiteStatement {
        checkOpen()
        val rewritten = if (schema == null) sql else schema.rewrite(sql)
        return if (rewritten == null) DriverStatement(0, ::emptyList) { null } else compile(rewritten)
    }

    private fun compile(sql: String): SQLiteStatement {
        tracker.prepare(sql)?.let { return it }
        val info = translateErrors { session.describe(sql) }
        val first = sql.dropLast(info.tail.length)
        // A CREATE TABLE that has run no longer compiles.
        val columns = { if (info.columns.isEmpty()) emptyList() else session.describe(first).columns.map { it.name } }
        return DriverStatement(info.parameters.size, columns) { execute(first, it) }
    }

    override fun close() {
        tracker.close()
        translateErrors { session.close() }
    }

    private fun execute(sql: String, params: Array<Any?>): Cursor? {
        if (migrationLock.intercept(sql)) return null
        // Room sets the mode at each start. That is a write, which would need the lock and the network, and change no behavior.
        if (sql.startsWith("$JOURNAL_MODE = ")) return session.execute(JOURNAL_MODE)
        if (isBeginPostponed) {
            if (sql == ROLLBACK || (sql == COMMIT && beginError == null)) {
                isBeginPostponed = false
                beginError = null
                return null
            }
            begin()
        } else if (sql == BEGIN && tracker.isInstalled && !session.inTransaction) {
            isBeginPostponed = true
            return null
        }
        return session.execute(sql, params)
    }

    private fun begin() {
        beginError?.let { throw it }
        try {
            session.execute(BEGIN).close()
        } catch (e: QuorumliteException) {
            beginError = e
            throw e
        }
        isBeginPostponed = false
    }

    private fun checkOpen() {
        if (session.isClosed) throwSQLiteException(SQLITE_MISUSE, "connection is closed")
    }

    private companion object {
        const val BEGIN = "BEGIN IMMEDIATE TRANSACTION"
        const val JOURNAL_MODE = "PRAGMA journal_mode"
        const val COMMIT = "END TRANSACTION"
        const val ROLLBACK = "ROLLBACK TRANSACTION"
    }
}
