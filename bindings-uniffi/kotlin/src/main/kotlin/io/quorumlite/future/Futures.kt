// Coroutines as CompletableFutures.

package io.quorumlite.future

import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionException
import java.util.concurrent.CompletionStage
import java.util.concurrent.ExecutionException
import java.util.concurrent.ForkJoinPool
import java.util.function.Function
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.future.await
import kotlinx.coroutines.launch

/**
 * The threads that complete futures, and so run what callers have chained to them. Where that waits for another future,
 * such a pool adds a thread; one of a fixed size would be left with none to complete it.
 */
private val threads =
    ForkJoinPool(
        Runtime.getRuntime().availableProcessors().coerceAtLeast(2),
        ForkJoinPool.defaultForkJoinWorkerThreadFactory,
        null,
        true,
    ).asCoroutineDispatcher()

/** For calls that fail each for itself, and may be cancelled together. */
internal fun newScope(): CoroutineScope = CoroutineScope(threads + SupervisorJob())

/**
 * Runs [call], which is cancelled where the future is ended from outside; what it still gives then goes to [abandoned].
 * By default it begins on the caller's thread, so that arguments are copied before the caller can change them.
 */
internal fun <T> CoroutineScope.promise(
    start: CoroutineStart = CoroutineStart.UNDISPATCHED,
    abandoned: suspend (T) -> Unit = {},
    call: suspend () -> T,
): CompletableFuture<T> {
    val future = CompletableFuture<T>()
    val job =
        launch(start = start) {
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

/** The same for a call that gives nothing. */
internal fun CoroutineScope.completion(call: suspend () -> Unit): CompletableFuture<Void?> = promise {
    call()
    null
}

/** Awaits a caller's function. What `join` or `get` threw in it is unwrapped: a conflict must be seen as one. */
internal suspend fun <A, T> Function<A, out CompletionStage<T>>.await(argument: A): T {
    val stage =
        try {
            apply(argument)
        } catch (e: CompletionException) {
            throw e.cause ?: e
        } catch (e: ExecutionException) {
            throw e.cause ?: e
        }
    return stage.await()
}
