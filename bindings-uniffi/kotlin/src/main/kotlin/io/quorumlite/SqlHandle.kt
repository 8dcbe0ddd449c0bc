package io.quorumlite

import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.DirectRequest
import io.quorumlite.ffi.NativeNode
import io.quorumlite.ffi.ReadOptions
import io.quorumlite.ffi.SqlCall
import io.quorumlite.ffi.SqlReply
import io.quorumlite.ffi.TransactionOptions
import io.quorumlite.ffi.WriteOptions
import io.quorumlite.ffi.Written
import kotlinx.coroutines.flow.Flow

internal val DEFAULT_READ = ReadOptions()
internal val DEFAULT_WRITE = WriteOptions()

/**
 * The SQL methods of a [Database], [Transaction] or [Session] (`src/sql.rs`). Only a database uses the options.
 *
 * @param native the object that `key` names.
 * @param checkOpen throws if the handle is closed.
 */
internal class SqlHandle(key: ULong, native: Any, private val tracer: Tracer, private val checkOpen: () -> Unit = {}) {
    val direct = Direct(key, native)
    private val database = native as? NativeNode

    suspend fun query(s: Statement, options: ReadOptions): Rows {
        val call = SqlCall.Query(statement(s), options)
        return tracer.trace({ s.sql }) {
            checkOpen()
            direct.cooperate()
            direct.await(call) { rows((it as SqlReply.Queried).rows) }
        }
    }

    fun queryStream(s: Statement, options: ReadOptions): Flow<Row> {
        // Convert now: the caller may change its list or map before collecting.
        val call = SqlCall.QueryStream(statement(s), options)
        return rowFlow {
            tracer.trace({ s.sql }) {
                checkOpen()
                direct.await(call) { (it as SqlReply.Opened).stream }
            }
        }
    }

    suspend fun <R> execute(s: Statement, options: WriteOptions, convert: (Written) -> R): R {
        val call = SqlCall.Execute(statement(s), options)
        return tracer.trace({ s.sql }) { write(call, convert).single() }
    }

    suspend fun <R> executeBatch(batch: List<Statement>, options: WriteOptions, convert: (Written) -> R): List<R> {
        val checked = statements(batch)
        return tracer.trace({ sqlOf(checked) }) { write(SqlCall.ExecuteBatch(checked, options), convert) }
    }

    suspend fun <R> executeMany(sql: String, rows: Iterable<Any>, options: WriteOptions, convert: (Written) -> R): R {
        val call = SqlCall.ExecuteMany(text(sql, "sql"), parameterRows(rows), options)
        return tracer.trace({ sql }) { write(call, convert).single() }
    }

    fun begin(options: TransactionOptions): DirectReply.Begun = direct.call(DirectRequest.Begin(options)) as DirectReply.Begun

    suspend fun commit() {
        tracer.trace({ "COMMIT" }) { direct.await(SqlCall.CommitTransaction) {} }
    }

    /** Does nothing if the transaction has ended. */
    suspend fun rollBack() {
        direct.await(SqlCall.RollBackTransaction) {}
    }

    private suspend fun <R> write(call: SqlCall, convert: (Written) -> R): List<R> {
        checkOpen()
        // A database's write suspends anyway, and yielding first would let a later one overtake it.
        if (database != null) checkEnclosing(database) else direct.cooperate()
        return direct.await(call) { (it as SqlReply.Executed).results.map(convert) }
    }
}

internal fun executeResult(written: Written): ExecuteResult = result(written.result)

internal fun transactionResult(written: Written): TransactionResult =
    TransactionResult(result(written.result), written.provisional)
