package io.quorumlite.future

import io.quorumlite.Rows
import io.quorumlite.Statement
import io.quorumlite.Transaction
import io.quorumlite.TransactionResult
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionStage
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
 * A [Transaction] for Java: what the function given to [AsyncNode.transaction] gets. Wait for each statement before
 * the next, by `join` or `thenCompose`. One whose future is cancelled ends, and the transaction with it.
 */
public class AsyncTransaction internal constructor(private val tx: Transaction, private val calls: CoroutineScope) {
    /** The log index of the commit; null before it. */
    public val index: Long? get() = tx.index

    /** Reads, with what this transaction has written. */
    public fun query(sql: String, vararg params: Any?): CompletableFuture<Rows> = query(Statement(sql, params.asList()))

    /** Reads; a [Statement] may have named parameters too. */
    public fun query(statement: Statement): CompletableFuture<Rows> = calls.promise { tx.query(statement) }

    /** Writes. */
    public fun execute(sql: String, vararg params: Any?): CompletableFuture<TransactionResult> =
        execute(Statement(sql, params.asList()))

    /** Writes; a [Statement] may have named parameters too. */
    public fun execute(statement: Statement): CompletableFuture<TransactionResult> = calls.promise { tx.execute(statement) }

    /** Writes with several statements, all or none of them, with a result for each. */
    public fun executeBatch(statements: List<Statement>): CompletableFuture<List<TransactionResult>> =
        calls.promise { tx.executeBatch(statements) }

    /** Takes back what [work] wrote where that fails, and fails likewise: see [Transaction.savepoint]. */
    public fun <T> savepoint(work: Function<AsyncTransaction, out CompletionStage<T>>): CompletableFuture<T> =
        calls.promise { tx.savepoint { runWork(it, work) } }
}

/**
 * Runs a caller's function in [tx]. Its statements end where this is cancelled, also one that it blocks on; one that it
 * has not waited for is not overtaken by the commit.
 */
internal suspend fun <T> runWork(tx: Transaction, work: Function<AsyncTransaction, out CompletionStage<T>>): T {
    val calls = newScope()
    try {
        // In a coroutine of its own, so that this one is free to notice the cancelling.
        val done = newScope().promise(CoroutineStart.DEFAULT) { runCatching { work.await(AsyncTransaction(tx, calls)) } }
        val result = done.await()
        calls.coroutineContext.job.children.toList().joinAll()
        return result.getOrThrow()
    } finally {
        if (!currentCoroutineContext().isActive) calls.cancel()
    }
}
