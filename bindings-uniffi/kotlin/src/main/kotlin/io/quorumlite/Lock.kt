package io.quorumlite

import io.quorumlite.ffi.LockState
import io.quorumlite.ffi.NativeLock
import io.quorumlite.ffi.NativeNode
import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.withContext

/**
 * A lock that was taken by [Node.lock]. It is renewed in the background until it is released, its node is closed, or it
 * is collected as garbage.
 *
 * @property name its name.
 */
public class Lock internal constructor(public val name: String, private val native: NativeLock) {
    /** The fencing token: greater than that of every earlier holder. */
    public val token: Long = native.token().toLong()

    /**
     * A statement that fails (`LOCK_LOST`) once the lock is released or somebody else has taken it. A batch or a
     * transaction that has it is applied only while that is not so.
     */
    public val guard: String = native.guardSql()

    /** Whether it is held for certain; once it is not, it never is again. Asks nobody. */
    public val isHeld: Boolean get() = native.isHeld()

    /** Waits until it is held no longer: lost, released, or closed with its node. */
    public suspend fun awaitLost() {
        endable { native.lost(it) }
    }

    /**
     * Releases it, also in a coroutine that is cancelled. Doing so again is harmless.
     *
     * @throws QuorumliteException.Conflict `LOCK_LOST`: it had been lost before, so that somebody else may have had it
     *   meanwhile.
     */
    public suspend fun release() {
        withContext(NonCancellable) { outcome { native.release() } }
    }

    override fun toString(): String = "Lock($name, token=$token)"
}

/**
 * Who holds a lock.
 *
 * @property nodeId the node on which it was taken.
 * @property token its fencing token.
 */
public data class LockHolder(val nodeId: String, val token: Long)

/** Takes a lock; null where somebody else has it and it is not to [wait]. */
internal suspend fun takeLock(node: NativeNode, name: String, ttl: Duration?, timeout: Duration?, wait: Boolean): Lock? {
    val (checked, lasts, waits) = Triple(text(name, "name"), seconds(ttl, "ttl"), seconds(timeout, "timeout"))
    val attempt = endable({ it.destroy() }) { node.takeLock(checked, lasts, waits, wait, it) }
    return attempt.lock?.let { Lock(name, it) }
}

/** Runs [work], and releases [lock] however that ends. */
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

private fun holder(state: LockState): LockHolder? = state.holder?.let { LockHolder(it.nodeId, it.token.toLong()) }

internal suspend fun holderOf(node: NativeNode, name: String): LockHolder? {
    val checked = text(name, "name")
    return outcome { holder(node.lockHolder(checked)) }
}

internal fun holderFlow(open: () -> NativeNode, name: String): Flow<LockHolder?> = flow {
    val node = open()
    var now = holderOf(node, name)
    while (true) {
        emit(now)
        val known = now?.token?.toULong()
        now =
            try {
                holder(endable { node.nextLockHolder(name, known, it) })
            } catch (_: QuorumliteException.Closed) {
                break
            }
    }
}
