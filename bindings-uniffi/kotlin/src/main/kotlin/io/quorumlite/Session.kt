package io.quorumlite

import io.quorumlite.ffi.NativeSession
import io.quorumlite.ffi.SessionCounter
import java.util.concurrent.atomic.AtomicBoolean

/**
 * A SQLite connection of its own, from [Database.session]: BEGIN, PRAGMAs, temporary tables and ATTACH work.
 *
 * A transaction takes the database's write lock at its first write or at BEGIN IMMEDIATE. Other writers
 * wait in order, and fail with `SQLITE_BUSY` after `PRAGMA busy_timeout`. BEGIN CONCURRENT is optimistic,
 * as are all transactions of a device with a token. After a conflict, roll back and retry from BEGIN.
 *
 * Statements run one at a time. Cancelling one, or calling [close], rolls back the open transaction.
 */
public class Session internal constructor(private val native: NativeSession, tracer: Tracer) : AutoCloseable {
    private val closed = AtomicBoolean()
    private val sqlHandle = SqlHandle(native.sqlKey(), native, tracer) { open() }
    private val direct = sqlHandle.direct

    private fun open(): NativeSession {
        if (closed.get()) throw closedError("the session is closed: open another one")
        return native
    }

    /**
     * Runs any statement; query results are in [TransactionResult.rows]. A failed statement usually
     * leaves the transaction open: check [inTransaction].
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Constraint if the data violates a constraint.
     * @throws QuorumliteException.Forbidden if the device's token does not allow the statement.
     * @throws QuorumliteException.Busy if the write lock was not free within `PRAGMA busy_timeout` (`SQLITE_BUSY`).
     * @throws QuorumliteException.Conflict if another write changed what the transaction read. Roll back and retry.
     */
    public suspend fun execute(sql: String, vararg params: Any?): TransactionResult =
        execute(Statement(sql, params.asList()))

    /** Runs one statement, with positional parameters. */
    public suspend fun execute(sql: String, params: List<Any?>): TransactionResult =
        execute(Statement(sql, params))

    /** Runs one statement, with named parameters. */
    public suspend fun execute(sql: String, params: Map<String, Any?>): TransactionResult =
        execute(Statement(sql, params))

    internal suspend fun execute(s: Statement): TransactionResult = sqlHandle.execute(s, null, ::transactionResult)

    /**
     * Runs several statements atomically and returns a result for each.
     *
     * @throws QuorumliteException as for [execute].
     */
    public suspend fun executeBatch(statements: List<Statement>): List<TransactionResult> =
        sqlHandle.executeBatch(statements, null, ::transactionResult)

    /**
     * Returns a statement's parameters and columns without running it.
     *
     * @throws QuorumliteException.Sql if the statement does not compile.
     */
    public suspend fun describe(sql: String): StatementInfo {
        val checked = text(sql, "sql")
        val native = open()
        return cancellable { native.describe(checked, it)?.let(::info) }
    }

    /** Whether a transaction is open: after a BEGIN, until it ends. */
    public val inTransaction: Boolean get() = direct.count(SessionCounter.IN_TRANSACTION) != 0L

    /**
     * The rowid that this session last inserted, or 0. In an optimistic transaction, reading it
     * causes a conflict if the rowid differs at commit.
     */
    public val lastInsertRowid: Long get() = direct.count(SessionCounter.LAST_INSERT_ROWID)

    /** The rows that the last INSERT, UPDATE or DELETE of this session changed. */
    public val changes: Long get() = direct.count(SessionCounter.CHANGES)

    /** The total number of rows that this session changed. */
    public val totalChanges: Long get() = direct.count(SessionCounter.TOTAL_CHANGES)

    /**
     * A log index that covers every write and read through this node. Pass it as `after` to a
     * session on any node to see at least that state.
     */
    public val index: Long get() = native.index().toLong()

    /** Rolls back any open transaction in the background. Idempotent. */
    override fun close() {
        if (!closed.getAndSet(true)) inBackground { native.end() }
    }
}

/**
 * Statement metadata, returned by [Session.describe].
 *
 * @property parameters each parameter's name with its prefix, or `null` if unnamed.
 * @property columns the result columns; empty if the statement returns no rows.
 * @property readOnly whether the statement leaves the database unchanged.
 * @property tail the unparsed text after the first statement.
 */
public data class StatementInfo(
    val parameters: List<String?>,
    val columns: List<ColumnInfo>,
    val readOnly: Boolean,
    val tail: String,
)

/**
 * A result column. An expression has only a name.
 *
 * @property declaredType the type declared in CREATE TABLE.
 * @property origin the column's name in its source table.
 */
public data class ColumnInfo(
    val name: String,
    val declaredType: String?,
    val origin: String?,
    val table: String?,
    val database: String?,
)

internal fun info(s: io.quorumlite.ffi.StatementInfo): StatementInfo {
    val columns = s.columns.map { ColumnInfo(it.name, it.declaredType, it.origin, it.table, it.database) }
    return StatementInfo(s.parameters, columns, s.readOnly, s.tail)
}
