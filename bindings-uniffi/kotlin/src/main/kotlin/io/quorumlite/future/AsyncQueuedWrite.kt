package io.quorumlite.future

import io.quorumlite.ExecuteResult
import io.quorumlite.QueuedWrite
import java.util.concurrent.CompletableFuture
import kotlinx.coroutines.CoroutineScope

/** The Java API of [QueuedWrite]: see [AsyncNode.enqueue]. */
public class AsyncQueuedWrite internal constructor(private val write: QueuedWrite, private val calls: CoroutineScope) {
    /**
     * Completes when the write is durable, or fails with its error. Cancelling does not stop the write. See
     * [QueuedWrite.await].
     */
    public fun result(): CompletableFuture<ExecuteResult> = calls.promise { write.await() }
}
