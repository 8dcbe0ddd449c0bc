package io.quorumlite

import io.quorumlite.ffi.NativeFeed
import kotlin.time.Duration
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/**
 * A consumer from [Database.feed]. One consumer of a feed is active in the cluster, and the others are standbys.
 * After it closes, the next consumer receives its unacknowledged commits again.
 *
 * @property name the feed's name.
 */
public class Feed internal constructor(public val name: String, private val native: NativeFeed) : AutoCloseable {
    /**
     * Waits for the next commit. A standby waits until it is active. Returns null after [timeout], if there is
     * one, and once this consumer is closed.
     *
     * **Cancellation closes this consumer**, so that it cannot skip a commit that was about to be returned. To
     * poll, pass [timeout] instead of using `withTimeout`.
     *
     * @throws QuorumliteException.Conflict if this consumer became inactive with unacknowledged commits
     *   (`CONFLICT_FEED`). Discard them: the next call continues after the last acknowledgement.
     * @throws QuorumliteException.Config if the feed discarded its changes (`CONFIG_FEED_LOST`) or was dropped.
     * @throws QuorumliteException.Closed if the node closes.
     */
    public suspend fun next(timeout: Duration? = null): Commit? {
        val seconds = seconds(timeout, "timeout")
        try {
            return detachable { native.next(seconds)?.toPublic() }
        } catch (e: CancellationException) {
            close()
            throw e
        }
    }

    /**
     * The results of [next] as a flow. Acknowledge inside the collector: **this consumer closes when the
     * collection ends**, because a second collector would skip commits that the first had not processed.
     */
    public fun commits(): Flow<Commit> = flow {
        try {
            while (true) {
                val commit = next() ?: break
                emit(commit)
            }
        } finally {
            close()
        }
    }

    /**
     * Durably acknowledges all commits up to [position], which deletes them. Idempotent.
     *
     * @throws QuorumliteException.Conflict if this consumer is not the active one (`CONFLICT_FEED`).
     * @throws QuorumliteException.Config if the feed has not reached [position].
     * @throws QuorumliteException.Closed if this consumer is closed.
     */
    public suspend fun ack(position: Long) {
        val checked = feedPosition(position)
        detachable { native.ack(checked) }
    }

    /**
     * A statement that acknowledges all commits up to [position]. The other writes of its batch or transaction
     * take effect exactly once, because it fails with `CONFLICT_FEED` if this consumer is no longer active or
     * [position] is already acknowledged.
     *
     * @throws QuorumliteException.Conflict if this consumer is a standby (`CONFLICT_FEED`).
     * @throws QuorumliteException.Closed if this consumer is closed.
     */
    public fun ackStatement(position: Long): String = mapErrors { native.ackStatement(feedPosition(position)) }

    /** Whether this consumer is closed. */
    public val isClosed: Boolean get() = native.isClosed()

    /** Closes this consumer without blocking. The feed keeps recording. Idempotent. */
    override fun close(): Unit = native.end()

    /** Like [close], but waits until a standby can take over. */
    public suspend fun shutdown() {
        // In a cancelled coroutine, `detachable` does not make its call.
        close()
        detachable { native.shutdown() }
    }

    override fun toString(): String = "Feed($name)"
}

private fun feedPosition(position: Long): ULong {
    require(position >= 0) { "position must be the position of a commit, not $position" }
    return position.toULong()
}

/**
 * An HTTP endpoint to which the cluster sends the changes of a feed.
 *
 * @property url an `http` or `https` URL.
 * @property credential the name of the signing secret in each node's [Config.credentials].
 * @property format the format of the request body.
 */
public data class Webhook @JvmOverloads constructor(
    val url: String,
    val credential: String? = null,
    val format: WebhookFormat = WebhookFormat.RQLITE,
)

/** The JSON format of a webhook request. */
public enum class WebhookFormat {
    /** The format of rqlite's change data capture. */
    RQLITE,

    /** Debezium's change events. */
    DEBEZIUM,
}

internal fun Webhook.toNative(): io.quorumlite.ffi.Webhook =
    io.quorumlite.ffi.Webhook(text(url, "url"), credential?.let { text(it, "credential") }, format.name.lowercase())
