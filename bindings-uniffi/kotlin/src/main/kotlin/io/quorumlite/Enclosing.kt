// Tracks the transactions that enclose a call, so that a write does not wait for one of them.

package io.quorumlite

import io.quorumlite.ffi.NativeNode
import kotlin.coroutines.AbstractCoroutineContextElement
import kotlin.coroutines.CoroutineContext
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.withContext

/** The transactions whose functions the coroutine is running. */
internal class Enclosing(val transactions: List<SqlHandle>) : AbstractCoroutineContextElement(Key) {
    companion object Key : CoroutineContext.Key<Enclosing>
}

private suspend fun enclosing(): List<SqlHandle> = currentCoroutineContext()[Enclosing]?.transactions.orEmpty()

/** Runs [work], the function of [transaction]. */
internal suspend fun <T> within(transaction: SqlHandle, work: suspend () -> T): T {
    // In debug mode, `withContext` would replace the application's exception with a copy.
    val outcome = withContext(Enclosing(enclosing() + transaction)) { runCatching { work() } }
    return outcome.getOrThrow()
}

/** Throws `CONFIG_DEADLOCK` if an enclosing transaction has the write lock of [database]. */
internal suspend fun checkEnclosing(database: NativeNode) {
    for (transaction in enclosing()) mapErrors { database.checkWriteWithin(transaction.key) }
}
