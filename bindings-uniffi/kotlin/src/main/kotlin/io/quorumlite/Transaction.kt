package io.quorumlite

import io.quorumlite.ffi.NativeAttempts
import io.quorumlite.ffi.NativeTransaction
import io.quorumlite.ffi.NativeTransactionResult
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.withContext

/** What a transaction does about others who write at the same time. */
public enum class TransactionMode {
    /** Nobody waits; its commit fails where others came first with something that it should have seen. */
    OPTIMISTIC,

    /**
     * Its first statement waits for a write reservation, which holds back other writes for up to
     * 250 ms, so that it meets no conflict.
     */
    IMMEDIATE,
}

/**
 * A transaction that reads, decides and writes: what the function given to [Node.transaction] gets.
 *
 * It runs on this node alone, on the state that the database had at its first statement, and sees its own
 * writes; nobody else does, and nobody waits for it. An error of a statement leaves the transaction as it
 * was before. A statement whose coroutine is cancelled ends, and the transaction with it.
 */
public class Transaction internal constructor(private val native: NativeTransaction) {
    /** The log index of the commit; null before it. Keep the transaction to read it afterwards. */
    public val index: Long? get() = native.index()?.toLong()

    /** Reads, with what this transaction has written. */
    public suspend fun query(sql: String, vararg params: Any?): Rows =
        query(Statement(sql, params.asList()))

    /** Reads, with positional parameters. */
    public suspend fun query(sql: String, params: List<Any?>): Rows = query(Statement(sql, params))

    /** Reads, with named parameters. */
    public suspend fun query(sql: String, params: Map<String, Any?>): Rows =
        query(Statement(sql, params))

    internal suspend fun query(s: Statement): Rows {
        val statement = statement(s)
        return endable { native.query(statement, it)?.let(::rows) }
    }

    /**
     * Reads a result of any size, row by row, in a transaction that is `readOnly`. All its flows and other reads are of
     * one state. Collect it before the transaction ends.
     */
    public fun queryStream(sql: String, vararg params: Any?): Flow<Row> =
        queryStream(Statement(sql, params.asList()))

    /** Reads a result of any size, with positional parameters. */
    public fun queryStream(sql: String, params: List<Any?>): Flow<Row> = queryStream(Statement(sql, params))

    /** Reads a result of any size, with named parameters. */
    public fun queryStream(sql: String, params: Map<String, Any?>): Flow<Row> =
        queryStream(Statement(sql, params))

    private fun queryStream(s: Statement): Flow<Row> {
        val statement = statement(s)
        return rowFlow { native.queryStream(statement, it) }
    }

    /** Writes. */
    public suspend fun execute(sql: String, vararg params: Any?): TransactionResult =
        execute(Statement(sql, params.asList()))

    /** Writes, with positional parameters. */
    public suspend fun execute(sql: String, params: List<Any?>): TransactionResult =
        execute(Statement(sql, params))

    /** Writes, with named parameters. */
    public suspend fun execute(sql: String, params: Map<String, Any?>): TransactionResult =
        execute(Statement(sql, params))

    internal suspend fun execute(s: Statement): TransactionResult {
        val statement = statement(s)
        return endable { native.execute(statement, it)?.let(::TransactionResult) }
    }

    /** Writes with several statements, all or none of them, with a result for each. */
    public suspend fun executeBatch(statements: List<Statement>): List<TransactionResult> {
        val checked = statements(statements)
        return endable { native.executeBatch(checked, it)?.map(::TransactionResult) }
    }

    /**
     * Runs [work] between a savepoint and its release, and returns what [work] returned. What it throws takes back
     * all that was written since, and is thrown on; so does a cancelled coroutine. Who catches that goes on without
     * it. Savepoints nest: one has to end before the next begins beside it.
     */
    public suspend fun <T> savepoint(work: suspend (Transaction) -> T): T {
        val number = endable { native.beginSavepoint(it) }
        suspend fun end(keep: Boolean) =
            withContext(NonCancellable) { outcome { native.endSavepoint(number, keep) } }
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
 * What one write of a transaction did, as the transaction sees it. **What you read of it** has to be the same
 * when the transaction commits, or that is a conflict. So any number of transactions may insert into one table
 * at once, as long as they do not ask which rowids they got.
 */
public class TransactionResult internal constructor(private val native: NativeTransactionResult) {
    /** Rows that the statement itself inserted, updated or deleted. */
    public val rowsAffected: Long get() = native.rowsAffected().toLong()

    /**
     * The rowid of the last row that the statement inserted; 0 where it inserted none. Inside SQL,
     * `last_insert_rowid()` says the same, and is no reason for a conflict.
     */
    public val lastInsertRowid: Long get() = native.lastInsertRowid()

    /** The rows of a RETURNING clause. */
    public val rows: Rows by lazy { rows(native.rows()) }
}

/** Runs [work] in a transaction and commits it, again after each conflict while [attempts] says so. */
internal suspend fun <T> runTransaction(
    attempts: NativeAttempts,
    work: suspend (Transaction) -> T,
): T {
    while (true) {
        val attempt = immediate { attempts.begin() }
        try {
            val result = work(Transaction(attempt))
            outcome { attempt.commit() }
            return result
        } catch (e: Throwable) {
            // Harmless where the commit has ended it.
            withContext(NonCancellable) { outcome { attempt.rollback() } }
            if (e !is QuorumliteException.Conflict || !outcome { attempts.again(attempt) }) throw e
        }
    }
}
