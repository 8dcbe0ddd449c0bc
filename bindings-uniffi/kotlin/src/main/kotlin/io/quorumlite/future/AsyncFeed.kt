package io.quorumlite.future

import io.quorumlite.Commit
import io.quorumlite.Feed
import java.time.Duration
import java.util.concurrent.CompletableFuture
import java.util.concurrent.atomic.AtomicBoolean
import java.util.function.Consumer
import kotlinx.coroutines.CoroutineScope

/** The Java API of [Feed]: see [AsyncNode.feed]. */
public class AsyncFeed internal constructor(private val feed: Feed, private val calls: CoroutineScope) : AutoCloseable {
    private val listening = AtomicBoolean()

    /**
     * Calls [listener] with each commit, one at a time, until this consumer closes. The listener may block, and
     * must acknowledge what it has processed. An error of the feed or the listener fails the future and
     * closes this consumer. Cancelling the future closes it too. A second call fails with [IllegalStateException].
     */
    public fun listen(listener: Consumer<Commit>): CompletableFuture<Void?> =
        calls.completion {
            // A second listener could acknowledge a commit that the first has not processed.
            check(!listening.getAndSet(true)) { "a consumer can have only one listener; open the feed again" }
            // `use` covers a cancellation before the collection starts.
            feed.use { it.commits().deliverTo(listener) }
        }

    /** Returns the next commit, or null after [timeout] or [close]. Cancelling closes this consumer: see [Feed.next]. */
    @JvmOverloads
    public fun next(timeout: Duration? = null): CompletableFuture<Commit?> =
        calls.promise<Commit?>(abandoned = { feed.close() }) { feed.next(timeout.toKotlin()) }

    /** Durably acknowledges all commits up to [position]: see [Feed.ack]. */
    public fun ack(position: Long): CompletableFuture<Void?> = calls.completion { feed.ack(position) }

    /** A statement that acknowledges as part of a batch or transaction: see [Feed.ackStatement]. */
    public fun ackStatement(position: Long): String = feed.ackStatement(position)

    /** Whether this consumer is closed. */
    public val isClosed: Boolean get() = feed.isClosed

    /** Closes this consumer, and waits until another can take over: see [Feed.shutdown]. */
    public fun shutdown(): CompletableFuture<Void?> = calls.completion { feed.shutdown() }

    /** Closes this consumer without blocking. The feed keeps recording. Idempotent. */
    override fun close(): Unit = feed.close()
}
