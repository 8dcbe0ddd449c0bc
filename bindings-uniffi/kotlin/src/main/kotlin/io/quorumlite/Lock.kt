package io.quorumlite

import io.quorumlite.ffi.NativeLock
import io.quorumlite.ffi.NativeNode
import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.withContext

/**
 * A lock acquired by [Node.lock]. It is renewed in the background until it is released or garbage
 * collected, or its node closes.
 *
 * @property name the lock's name.
 */
public class Lock internal constructor(public val name: String, private val native: NativeLock) {
    /** The fencing token: greater than that of every earlier holder. */
    public val token: Long = native.token().toLong()

    /**
     * A fencing statement: add it to a batch or transaction, which then fails with `LOCK_LOST` if
     * the lock was released or taken over.
     */
    public val guard: String = native.guardSql()

    /** Whether the lock is certainly held, checked locally. Once false, it stays false. */
    public val isHeld: Boolean get() = native.isHeld()

    /** Waits until the lock is lost or released, or its node closes. */
    public suspend fun awaitLost() {
        cancellable { native.lost(it) }
    }

    /**
     * Releases the lock, even in a cancelled coroutine. Idempotent.
     *
     * @throws QuorumliteException.Conflict if the lock was already lost (`LOCK_LOST`), so another
     *   holder may have had it.
     */
    public suspend fun release() {
        withContext(NonCancellable) { detachable { native.release() } }
    }

    override fun toString(): String = "Lock($name, token=$token)"
}

/** Acquires a lock. Returns null if it is held and [wait] is false. */
internal suspend fun takeLock(node: NativeNode, name: String, ttl: Duration?, timeout: Duration?, wait: Boolean): Lock? {
    val (checked, ttlSeconds, timeoutSeconds) = Triple(text(name, "name"), seconds(ttl, "ttl"), seconds(timeout, "timeout"))
    val attempt = cancellable({ it.destroy() }) { node.takeLock(checked, ttlSeconds, timeoutSeconds, wait, it) }
    return attempt.lock?.let { Lock(name, it) }
}

/** Runs [work], then releases [lock], even after an exception. */
internal suspend fun <T> whileHeld(lock: Lock, work: suspend (Lock) -> T): T {
    val result =
        try {
            work(lock)
        } catch (e: Throwable) {
            try {
                lock.release()
            } catch (lost: QuorumliteException) {
                e.addSuppressed(lost)
            }
            throw e
        }
    lock.release()
    return result
}

internal fun holderFlow(open: () -> NativeNode, name: String): Flow<LockHolder?> = flow {
    val node = open()
    var now = detachable { node.lockHolder(text(name, "name")) }?.toPublic()
    while (true) {
        emit(now)
        val known = now?.token?.toULong()
        now =
            try {
                cancellable { node.nextLockHolder(name, known, it) }.holder?.toPublic()
            } catch (_: QuorumliteException.Closed) {
                break
            }
    }
}
