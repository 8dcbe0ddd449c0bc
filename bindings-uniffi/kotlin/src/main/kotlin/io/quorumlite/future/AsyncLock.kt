package io.quorumlite.future

import io.quorumlite.Lock
import java.util.concurrent.CompletableFuture
import java.util.concurrent.CompletionException
import kotlinx.coroutines.CoroutineScope

/** The Java API of [Lock]: see [AsyncNode.lock]. */
public class AsyncLock internal constructor(private val lock: Lock, private val calls: CoroutineScope) : AutoCloseable {
    /** The lock's name. */
    public val name: String get() = lock.name

    /** The fencing token: greater than that of every earlier holder. */
    public val token: Long get() = lock.token

    /** A statement that fails its batch or transaction if the lock is no longer held: see [Lock.guard]. */
    public val guard: String get() = lock.guard

    /** Whether the lock is certainly held, checked locally. Once false, it stays false. */
    public val isHeld: Boolean get() = lock.isHeld

    /** Completes when the lock is lost or released, or its node closes. */
    public fun lost(): CompletableFuture<Void?> = calls.completion { lock.awaitLost() }

    /** Releases the lock, even if cancelled. Fails with `LOCK_LOST` if it was already lost: see [Lock.release]. */
    public fun release(): CompletableFuture<Void?> = calls.completion { lock.release() }

    /** Like [release], but blocks. For `try` with resources. */
    override fun close() {
        try {
            release().join()
        } catch (e: CompletionException) {
            throw e.cause ?: e
        }
    }

    override fun toString(): String = lock.toString()
}
