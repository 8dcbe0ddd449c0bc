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

/**
 * The SQL methods of a [Database], [Transaction] or [Session] (`src/sql.rs`). Only a database has options.
 *
 * @param owner the object that `key` names, or the handle from which an attempt began, which keeps the node open.
 * @param checkOpen throws if the handle is closed.
 */
internal class SqlHandle(
    val key: ULong,
    owner: Any,
    val tracer: Tracer,
    private val checkOpen: () -> Unit = {},
) {
    val direct = Direct(key, owner)
    private val database = owner as? NativeNode

    suspend fun query(s: Statement, options: ReadOptions?): Rows = read(s.sql, SqlCall.Query(statement(s), options))

    suspend fun queryOne(s: Statement, options: ReadOptions?): Row? =
        read(s.sql, SqlCall.QueryFirst(statement(s), options)).firstOrNull()

    private suspend fun read(sql: String, call: SqlCall): Rows =
        tracer.trace({ sql }) {
            checkOpen()
            direct.cooperate()
            direct.await(call) { rows((it as SqlReply.Queried).rows) }
        }

    fun queryStream(s: Statement, options: ReadOptions?): Flow<Row> {
        // Convert now: the caller may change its list or map before collecting.
        val call = SqlCall.QueryStream(statement(s), options)
        return rowFlow {
            tracer.trace({ s.sql }) {
                checkOpen()
                direct.await(call) { (it as SqlReply.Opened).stream }
            }
        }
    }

    suspend fun <R> execute(s: Statement, options: WriteOptions?, convert: (Written) -> R): R {
        val call = SqlCall.Execute(statement(s), options)
        return tracer.trace({ s.sql }) { write(call) { convert((it as SqlReply.Executed).result) } }
    }

    suspend fun <R> executeBatch(batch: List<Statement>, options: WriteOptions?, convert: (Written) -> R): List<R> {
        val checked = statements(batch)
        return tracer.trace({ sqlOf(checked) }) {
            write(SqlCall.ExecuteBatch(checked, options)) { (it as SqlReply.ExecutedBatch).results.map(convert) }
        }
    }

    suspend fun <R> executeMany(sql: String, rows: Iterable<Any>, options: WriteOptions?, convert: (Written) -> R): R {
        val call = SqlCall.ExecuteMany(text(sql, "sql"), parameterRows(rows), options)
        return tracer.trace({ sql }) { write(call) { convert((it as SqlReply.Executed).result) } }
    }

    /** Begins the first attempt of a transaction in this database. The caller must [release] it. */
    fun begin(options: TransactionOptions): SqlHandle = attempt(DirectRequest.Begin(options))

    /** After a conflict, pauses and begins the next attempt. Returns null if none is allowed. */
    suspend fun retry(): SqlHandle? {
        val isAllowed = direct.await(SqlCall.PrepareRetry) { (it as SqlReply.Counted).count == 1uL }
        return if (isAllowed) attempt(DirectRequest.BeginAgain) else null
    }

    private fun attempt(request: DirectRequest): SqlHandle =
        SqlHandle((direct.call(request) as DirectReply.Counted).count.toULong(), this, tracer)

    /** The log index of the commit; null before it. */
    fun commitIndex(): Long? = (direct.call(DirectRequest.CommitIndex) as? DirectReply.Counted)?.count

    /** Ends the key of an attempt, and returns its [commitIndex]. Later calls throw `CONFIG_TRANSACTION_OVER`. */
    fun release(): Long? = (direct.call(DirectRequest.Release) as? DirectReply.Counted)?.count

    suspend fun commit() {
        tracer.trace({ "COMMIT" }) { direct.await(SqlCall.CommitTransaction) {} }
    }

    /** Does nothing if the transaction has ended. */
    suspend fun rollBack() {
        direct.await(SqlCall.RollBackTransaction) {}
    }

    private suspend fun <R> write(call: SqlCall, convert: (SqlReply) -> R): R {
        checkOpen()
        // A database's write suspends anyway, and yielding first would let a later one overtake it.
        if (database != null) checkEnclosing(database) else direct.cooperate()
        return direct.await(call, convert)
    }
}

internal fun executeResult(written: Written): ExecuteResult = result(written.result)

internal fun transactionResult(written: Written): TransactionResult =
    TransactionResult(result(written.result), written.provisional)
