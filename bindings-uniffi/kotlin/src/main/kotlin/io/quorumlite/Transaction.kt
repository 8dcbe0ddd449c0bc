package io.quorumlite

import io.quorumlite.ffi.NativeTransactionResult
import io.quorumlite.ffi.SqlCall
import io.quorumlite.ffi.SqlReply
import io.quorumlite.ffi.TransactionOptions
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.withContext

/**
 * An interactive transaction, passed to the callback of [Database.transaction].
 *
 * By default it holds the write lock from its first statement on: see [TransactionMode]. Its writes are
 * visible only to itself until it commits. After a failed statement it continues as in SQLite.
 * Cancelling a statement aborts the transaction.
 */
public class Transaction internal constructor(private val sqlHandle: SqlHandle) {
    // Guarded by `sqlHandle`.
    private var isReleased = false
    private var finalIndex: Long? = null

    /** The name of its database. */
    public val database: String get() = sqlHandle.tracer.database

    /** The log index of the commit; null before it. Keep the transaction to read it afterwards. */
    public val index: Long? get() = synchronized(sqlHandle) { if (isReleased) finalIndex else sqlHandle.commitIndex() }

    internal fun release(): Unit =
        synchronized(sqlHandle) {
            finalIndex = sqlHandle.release()
            isReleased = true
        }

    /**
     * Runs a query that sees this transaction's writes.
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Forbidden if the statement writes.
     * @throws QuorumliteException.Busy if the transaction exceeded its idle or total timeout.
     */
    public suspend fun query(sql: String, vararg params: Any?): Rows =
        query(Statement(sql, params.asList()))

    /** Runs a query, with positional parameters. */
    public suspend fun query(sql: String, params: List<Any?>): Rows = query(Statement(sql, params))

    /** Runs a query, with named parameters. */
    public suspend fun query(sql: String, params: Map<String, Any?>): Rows =
        query(Statement(sql, params))

    internal suspend fun query(s: Statement): Rows = sqlHandle.query(s, null)

    /**
     * Runs a query and returns its first row, or null if there is none.
     *
     * @throws QuorumliteException as for [query].
     */
    public suspend fun queryOne(sql: String, vararg params: Any?): Row? = queryOne(Statement(sql, params.asList()))

    /** Returns the first row, with positional parameters. */
    public suspend fun queryOne(sql: String, params: List<Any?>): Row? = queryOne(Statement(sql, params))

    /** Returns the first row, with named parameters. */
    public suspend fun queryOne(sql: String, params: Map<String, Any?>): Row? = queryOne(Statement(sql, params))

    internal suspend fun queryOne(s: Statement): Row? = sqlHandle.queryOne(s, null)

    /**
     * Runs a query and returns the first column of its first row, or null if that is NULL or there is no row.
     *
     * @throws QuorumliteException as for [Database.queryValue].
     */
    public suspend inline fun <reified T : Any> queryValue(sql: String, vararg params: Any?): T? =
        queryOne(sql, params.asList())?.get(0, T::class.java)

    /** Returns the first value, with positional parameters. */
    public suspend inline fun <reified T : Any> queryValue(sql: String, params: List<Any?>): T? =
        queryOne(sql, params)?.get(0, T::class.java)

    /** Returns the first value, with named parameters. */
    public suspend inline fun <reified T : Any> queryValue(sql: String, params: Map<String, Any?>): T? =
        queryOne(sql, params)?.get(0, T::class.java)

    /**
     * Streams a result of any size. Read it before the transaction ends.
     *
     * @throws QuorumliteException while collecting, as for [query].
     */
    public fun queryStream(sql: String, vararg params: Any?): Flow<Row> =
        queryStream(Statement(sql, params.asList()))

    /** Streams a result of any size, with positional parameters. */
    public fun queryStream(sql: String, params: List<Any?>): Flow<Row> = queryStream(Statement(sql, params))

    /** Streams a result of any size, with named parameters. */
    public fun queryStream(sql: String, params: Map<String, Any?>): Flow<Row> =
        queryStream(Statement(sql, params))

    internal fun queryStream(s: Statement): Flow<Row> = sqlHandle.queryStream(s, null)

    /**
     * Runs a write.
     *
     * @throws QuorumliteException.Sql if the SQL or its parameters are invalid.
     * @throws QuorumliteException.Constraint if the data violates a constraint.
     * @throws QuorumliteException.Forbidden if the statement needs a session, as BEGIN and ATTACH do.
     * @throws QuorumliteException.Busy if the write lock was not free in time, or the transaction took too long.
     */
    public suspend fun execute(sql: String, vararg params: Any?): TransactionResult =
        execute(Statement(sql, params.asList()))

    /** Runs a write, with positional parameters. */
    public suspend fun execute(sql: String, params: List<Any?>): TransactionResult =
        execute(Statement(sql, params))

    /** Runs a write, with named parameters. */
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
     * Runs [sql] once with each of [rows] as its parameters, atomically. It takes the write lock. The result has the
     * total of the changed rows, and no rows.
     *
     * @param rows each is a `List` of positional parameters, or a `Map` of named ones.
     * @throws QuorumliteException as for [execute].
     */
    public suspend fun executeMany(sql: String, rows: Iterable<Any>): TransactionResult =
        sqlHandle.executeMany(sql, rows, null, ::transactionResult)

    /**
     * Runs [work] in a savepoint and returns its result. An error or cancellation rolls back to the
     * savepoint and is rethrown; catch it to continue the transaction. Savepoints may nest but must
     * not run concurrently.
     *
     * @throws QuorumliteException.Config if savepoints overlap instead of nesting (`CONFIG_INVALID`).
     */
    public suspend fun <T> savepoint(work: suspend (Transaction) -> T): T {
        val number = sqlHandle.direct.await(SqlCall.BeginSavepoint) { (it as SqlReply.Counted).count }
        suspend fun end(keep: Boolean) =
            withContext(NonCancellable) { sqlHandle.direct.await(SqlCall.EndSavepoint(number, keep)) {} }
        val result =
            try {
                work(this)
            } catch (e: Throwable) {
                try {
                    end(keep = false)
                } catch (_: QuorumliteException) {
                    // Then the transaction cannot be committed.
                }
                throw e
            }
        end(keep = true)
        return result
    }
}

/**
 * The result of a write in a transaction. In an optimistic one, **each property that you read**
 * must be the same at commit, or the transaction conflicts. Concurrent inserts into one table
 * therefore do not conflict unless they read their rowids.
 */
public class TransactionResult internal constructor(
    private val result: ExecuteResult,
    private val provisional: NativeTransactionResult?,
) {
    /** Rows that the statement itself inserted, updated or deleted. */
    public val rowsAffected: Long get() = provisional?.rowsAffected()?.toLong() ?: result.rowsAffected

    /**
     * The rowid that the statement last inserted, or 0. Using `last_insert_rowid()` in SQL instead
     * causes no conflict.
     */
    public val lastInsertRowid: Long get() = provisional?.lastInsertRowid() ?: result.lastInsertRowid

    /**
     * The ID of the statement's transaction in the outbox, once [Config.offlineWrites] has committed it there. The
     * cluster has not confirmed it then.
     */
    public val outboxId: Long? get() = provisional?.outboxId()?.toLong() ?: result.outboxId

    /** The rows of a RETURNING clause. */
    public val rows: Rows get() = result.rows
}

/** Runs [work] in a transaction of [database] and commits, retrying conflicts as [options] allow. */
internal suspend fun <T> runTransaction(
    database: SqlHandle,
    options: TransactionOptions,
    work: suspend (Transaction) -> T,
): T {
    var attempt = database.begin(options)
    while (true) {
        val transaction = Transaction(attempt)
        try {
            // One that only reads never has the write lock, so no write can wait for it.
            val result = if (options.readOnly == true) work(transaction) else within(attempt) { work(transaction) }
            attempt.commit()
            return result
        } catch (e: Throwable) {
            // A no-op if the commit has ended the transaction.
            withContext(NonCancellable) { attempt.rollBack() }
            if (e !is QuorumliteException.Conflict) throw e
            attempt = attempt.retry() ?: throw e
        } finally {
            transaction.release()
        }
    }
}
