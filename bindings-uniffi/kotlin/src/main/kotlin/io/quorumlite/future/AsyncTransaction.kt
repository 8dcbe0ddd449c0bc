package io.quorumlite.future

import io.quorumlite.Row
import io.quorumlite.Rows
import io.quorumlite.Statement
import io.quorumlite.Transaction
import io.quorumlite.TransactionResult
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionStage
import java.util.function.Consumer
import java.util.function.Function
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.cancel
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.future.await
import kotlinx.coroutines.isActive
import kotlinx.coroutines.job
import kotlinx.coroutines.joinAll

/**
 * The Java API of [Transaction]: see [AsyncNode.transaction]. Await each statement (`join`,
 * `thenCompose`) before the next. Cancelling a statement aborts the transaction.
 */
public class AsyncTransaction internal constructor(private val tx: Transaction, private val calls: CoroutineScope) {
    /** The log index of the commit; null before it. */
    public val index: Long? get() = tx.index

    /** Runs a query that sees this transaction's writes. See [Transaction.query]. */
    public fun query(sql: String, vararg params: Any?): CompletableFuture<Rows> = query(Statement(sql, params.asList()))

    /** Runs a query; a [Statement] may have named parameters too. */
    public fun query(statement: Statement): CompletableFuture<Rows> = calls.promise { tx.query(statement) }

    /** Calls [each] for every row of a result of any size: see [Transaction.queryStream]. */
    public fun queryStream(statement: Statement, each: Consumer<Row>): CompletableFuture<Void?> =
        calls.completion { tx.queryStream(statement).streamTo(each) }

    /** Runs a write. See [Transaction.execute]. */
    public fun execute(sql: String, vararg params: Any?): CompletableFuture<TransactionResult> =
        execute(Statement(sql, params.asList()))

    /** Runs a write; a [Statement] may have named parameters too. */
    public fun execute(statement: Statement): CompletableFuture<TransactionResult> = calls.promise { tx.execute(statement) }

    /** Runs several statements atomically and returns a result for each. See [Transaction.executeBatch]. */
    public fun executeBatch(statements: List<Statement>): CompletableFuture<List<TransactionResult>> =
        calls.promise { tx.executeBatch(statements) }

    /** Runs [work], and rolls back its writes if it fails: see [Transaction.savepoint]. */
    public fun <T> savepoint(work: Function<AsyncTransaction, out CompletionStage<T>>): CompletableFuture<T> =
        calls.promise { tx.savepoint { runWork(it, work) } }
}

/**
 * Runs [work] in [tx], then awaits its pending statements so that they precede the commit.
 * Cancellation stops its statements, including one that it is blocked on.
 */
internal suspend fun <T> runWork(tx: Transaction, work: Function<AsyncTransaction, out CompletionStage<T>>): T {
    val calls = newScope()
    try {
        // A separate coroutine, so that this one can react to cancellation while `work` blocks.
        val done = newScope().promise(CoroutineStart.DEFAULT) { runCatching { work.await(AsyncTransaction(tx, calls)) } }
        val result = done.await()
        calls.coroutineContext.job.children.toList().joinAll()
        return result.getOrThrow()
    } finally {
        if (!currentCoroutineContext().isActive) calls.cancel()
    }
}
