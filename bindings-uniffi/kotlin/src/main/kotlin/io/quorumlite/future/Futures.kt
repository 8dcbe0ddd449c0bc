// Coroutines as CompletableFutures.

package io.quorumlite.future

import io.quorumlite.Enclosing
import io.quorumlite.Row
import io.quorumlite.Transaction
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionException
import java.util.concurrent.CompletionStage
import java.util.concurrent.ExecutionException
import java.util.concurrent.ForkJoinPool
import java.util.function.Consumer
import java.util.function.Function
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.time.Duration
import kotlin.time.toKotlinDuration
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.cancel
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.future.await
import kotlinx.coroutines.isActive
import kotlinx.coroutines.job
import kotlinx.coroutines.joinAll
import kotlinx.coroutines.launch
import kotlinx.coroutines.withContext
import kotlinx.coroutines.yield

/**
 * Completes futures and runs their chained stages. A ForkJoinPool adds a thread when a stage blocks
 * on another future; a fixed pool could deadlock.
 */
private val threads =
    ForkJoinPool(
        Runtime.getRuntime().availableProcessors().coerceAtLeast(2),
        ForkJoinPool.defaultForkJoinWorkerThreadFactory,
        null,
        true,
    ).asCoroutineDispatcher()

/** A scope whose calls fail independently and can be cancelled together. */
internal fun newScope(): CoroutineScope = CoroutineScope(threads + SupervisorJob())

/** The scope of all calls outside transactions. */
internal val calls: CoroutineScope = newScope()

/** Set while a thread runs the function of a transaction, because Java code has no coroutine context. */
private val enclosingOnThread = ThreadLocal<Enclosing?>()

/**
 * Runs [call]. Completing the future externally cancels it; a late result goes to [abandoned]. By
 * default it starts on the caller's thread, to copy arguments before the caller can change them.
 */
internal fun <T> CoroutineScope.promise(
    start: CoroutineStart = CoroutineStart.UNDISPATCHED,
    abandoned: suspend (T) -> Unit = {},
    call: suspend () -> T,
): CompletableFuture<T> {
    val future = CompletableFuture<T>()
    val job =
        launch(enclosingOnThread.get() ?: EmptyCoroutineContext, start) {
            try {
                val value = call()
                if (!future.complete(value)) abandoned(value)
            } catch (e: Throwable) {
                future.completeExceptionally(e)
            }
        }
    future.whenComplete { _, _ -> job.cancel() }
    return future
}

/** Like [promise], for a call without a result. */
internal fun CoroutineScope.completion(call: suspend () -> Unit): CompletableFuture<Void?> = promise {
    call()
    null
}

/** The first column of [row]. Cancelling it cancels the query. */
internal fun <T : Any> CoroutineScope.firstValue(row: CompletableFuture<Row?>, type: Class<T>): CompletableFuture<T?> =
    promise<T?> { row.await()?.get(0, type) }

/** Calls [listener] for each value. Listeners may block on I/O, so they do not run on [threads]. */
internal suspend fun <T> Flow<T>.deliverTo(listener: Consumer<T>): Unit =
    withContext(Dispatchers.IO) { collect { listener.accept(it) } }

/** Calls [each] for every row, after leaving the caller's thread so that the caller can cancel. */
internal suspend fun <T> Flow<T>.streamTo(each: Consumer<T>) {
    yield()
    collect { each.accept(it) }
}

internal fun java.time.Duration?.toKotlin(): Duration? = this?.toKotlinDuration()

/** Awaits a callback. Unwraps exceptions from `join` and `get`, so that conflicts are retried. */
internal suspend fun <A, T> Function<A, out CompletionStage<T>>.await(argument: A, enclosing: Enclosing?): T {
    val stage =
        try {
            enclosingOnThread.set(enclosing)
            apply(argument)
        } catch (e: CompletionException) {
            throw e.cause ?: e
        } catch (e: ExecutionException) {
            throw e.cause ?: e
        } finally {
            enclosingOnThread.remove()
        }
    return stage.await()
}

/**
 * Runs [work] in [tx], then awaits its pending statements so that they precede the commit.
 * Cancellation stops its statements, including one that it is blocked on.
 */
internal suspend fun <T> runWork(tx: Transaction, work: Function<AsyncTransaction, out CompletionStage<T>>): T {
    val statements = newScope()
    val enclosing = currentCoroutineContext()[Enclosing]
    try {
        // A separate coroutine, so that this one can react to cancellation while `work` blocks.
        val done = calls.promise(CoroutineStart.DEFAULT) { runCatching { work.await(AsyncTransaction(tx, statements), enclosing) } }
        val result = done.await()
        statements.coroutineContext.job.children.toList().joinAll()
        return result.getOrThrow()
    } finally {
        if (!currentCoroutineContext().isActive) statements.cancel()
    }
}
