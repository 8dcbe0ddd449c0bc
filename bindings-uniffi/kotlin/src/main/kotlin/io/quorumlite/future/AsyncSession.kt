package io.quorumlite.future

import io.quorumlite.Session
import io.quorumlite.Statement
import io.quorumlite.StatementInfo
import io.quorumlite.TransactionResult
import java.util.concurrent.CompletableFuture
import kotlinx.coroutines.CoroutineScope

/**
 * The Java API of [Session]: see [AsyncNode.session]. Await each statement (`join`, `thenCompose`)
 * before the next. Cancelling a statement rolls back the open transaction.
 */
public class AsyncSession internal constructor(private val session: Session, private val calls: CoroutineScope) : AutoCloseable {
    /** Runs any statement, including BEGIN and COMMIT, with positional parameters. See [Session.execute]. */
    public fun execute(sql: String, vararg params: Any?): CompletableFuture<TransactionResult> =
        execute(Statement(sql, params.asList()))

    /** Runs any statement; a [Statement] may have named parameters too. */
    public fun execute(statement: Statement): CompletableFuture<TransactionResult> = calls.promise { session.execute(statement) }

    /** Runs several statements atomically and returns a result for each. See [Session.executeBatch]. */
    public fun executeBatch(statements: List<Statement>): CompletableFuture<List<TransactionResult>> =
        calls.promise { session.executeBatch(statements) }

    /** Returns a statement's parameters and columns without running it. See [Session.describe]. */
    public fun describe(sql: String): CompletableFuture<StatementInfo> = calls.promise { session.describe(sql) }

    /** Whether a transaction is open. */
    public fun inTransaction(): Boolean = session.inTransaction

    /** The rowid that this session last inserted, or 0: see [Session.lastInsertRowid]. */
    public val lastInsertRowid: Long get() = session.lastInsertRowid

    /** The number of rows that this session's last INSERT, UPDATE or DELETE changed. */
    public val changes: Long get() = session.changes

    /** The total number of rows that this session changed. */
    public val totalChanges: Long get() = session.totalChanges

    /** A log index that covers every write and read through this node, for [SessionOptions.after]. */
    public val index: Long get() = session.index

    /** Rolls back any open transaction in the background. Idempotent. */
    override fun close(): Unit = session.close()
}
