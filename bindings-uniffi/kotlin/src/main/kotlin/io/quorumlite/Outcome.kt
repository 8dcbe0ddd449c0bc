// From the native library: outcomes of calls, errors, rows.

package io.quorumlite

import com.sun.jna.CallbackThreadInitializer
import com.sun.jna.Native
import io.quorumlite.ffi.Cancellation
import io.quorumlite.ffi.Disposable
import io.quorumlite.ffi.ErrorInfo
import io.quorumlite.ffi.InternalException
import io.quorumlite.ffi.NativeException
import io.quorumlite.ffi.Value
import io.quorumlite.ffi.closeAll
import io.quorumlite.ffi.uniffiRustFutureContinuationCallbackImpl
import kotlin.coroutines.resumeWithException
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.ExperimentalCoroutinesApi
import kotlinx.coroutines.launch
import kotlinx.coroutines.suspendCancellableCoroutine

/** How long the end of the process waits for nodes that are still open, in seconds. */
private const val EXIT_BOUND = 5.0

/** Run once, before the first call of the native library. */
internal val prepared: Unit by lazy {
    loadLibrary()
    // A first call on one thread alone (it closes no node, as none is open): JNA's classes deadlock
    // where two threads initialize them at the same time.
    closeAll(0.0)
    // The runtime's threads stay attached to the JVM, as daemons: attaching for each call is slow.
    // They get no name: JNA would copy it by a function that musl lacks, and the JVM would crash.
    Native.setCallbackThreadInitializer(uniffiRustFutureContinuationCallbackImpl, CallbackThreadInitializer(true, false))
    val close = Runnable { if (Quorumlite.closeAtExit) closeAll(EXIT_BOUND) }
    Runtime.getRuntime().addShutdownHook(Thread(close, "quorumlite-exit"))
}

/**
 * Calls of the native library. Of no job: nothing cancels them, since what a call gives is lost where
 * UniFFI's code is cancelled in the moment in which it ends.
 */
private object Calls : CoroutineScope {
    // Threads beside those of all other dispatchers, which may all be blocked by callers that wait for
    // these calls (`runBlocking`): only a limited view of Dispatchers.IO has its own.
    override val coroutineContext =
        Dispatchers.IO.limitedParallelism(Runtime.getRuntime().availableProcessors().coerceAtLeast(2))
}

/**
 * Awaits a call of the native library. It runs on threads of coroutines, never on those of the
 * runtime, which carry the heartbeats; and what goes in and out is converted there.
 *
 * Where the caller is cancelled, this returns at once, and the call goes on by itself. [onCancel] is told;
 * what the call still gives goes to [abandoned].
 */
@OptIn(ExperimentalCoroutinesApi::class)
internal suspend fun <T> outcome(
    onCancel: () -> Unit = {},
    abandoned: (T) -> Unit = {},
    call: suspend () -> T,
): T =
    try {
        suspendCancellableCoroutine { waiting ->
            waiting.invokeOnCancellation { onCancel() }
            Calls.launch {
                // Cancelled before the call: nothing is sent.
                if (!waiting.isActive) return@launch
                try {
                    waiting.resume(call()) { _, value, _ -> abandoned(value) }
                } catch (e: Throwable) {
                    waiting.resumeWithException(mapped(e))
                }
            }
        }
    } catch (e: QuorumliteException) {
        throw withCaller(e)
    }

/** Has a call run by itself, whose outcome is of no interest. */
internal fun inBackground(call: suspend () -> Unit) {
    Calls.launch {
        try {
            call()
        } catch (_: Exception) {
            // The native handle is already destroyed.
        }
    }
}

/** Awaits a call that ends with its caller; it gives `null` where it was told to. */
internal suspend fun <T : Any> endable(
    abandoned: (T) -> Unit = {},
    call: suspend (Cancellation) -> T?,
): T {
    val cancellation = Cancellation()
    val given =
        outcome({ cancellation.cancelUnlessGone() }, { it?.let(abandoned) }) {
            try {
                call(cancellation)
            } finally {
                // Not before: UniFFI does not look whether an argument is gone, and would use it.
                cancellation.destroy()
            }
        }
    return given ?: throw CancellationException("the call was cancelled")
}

private fun Cancellation.cancelUnlessGone() {
    try {
        cancel()
    } catch (_: IllegalStateException) {
        // The call has ended.
    }
}

/**
 * Where coroutines are debugged, kotlinx.coroutines throws a copy that shows the caller, but only if
 * the caller was suspended. A call may end before: then the caller is on the stack of this thread.
 */
private fun withCaller(e: QuorumliteException): QuorumliteException {
    if (e.cause == null) {
        e.stackTrace += Throwable().stackTrace
    }
    return e
}

/** Like [outcome], for calls that do not wait. */
internal inline fun <T> immediate(call: () -> T): T =
    try {
        call()
    } catch (e: Exception) {
        throw mapped(e)
    }

internal fun closed(): QuorumliteException =
    QuorumliteException.Closed(
        "the node is closed; open the directory again to go on",
        "CLOSED",
        false,
        null,
        null,
    )

private fun mapped(e: Throwable): Throwable =
    when (e) {
        is NativeException -> mapped(e)
        is InternalException ->
            QuorumliteException.Internal(
                "an internal error ended this call: ${e.message}",
                "INTERNAL_PANIC",
                false,
                null,
                null,
            )
        // The native handle is already destroyed.
        is IllegalStateException -> closed()
        else -> e
    }

private fun mapped(e: NativeException): QuorumliteException =
    when (e) {
        is NativeException.Sql -> make(e.info, QuorumliteException::Sql)
        is NativeException.Constraint -> make(e.info, QuorumliteException::Constraint)
        is NativeException.Conflict -> make(e.info, QuorumliteException::Conflict)
        is NativeException.Unavailable -> make(e.info, QuorumliteException::Unavailable)
        is NativeException.Timeout -> make(e.info, QuorumliteException::Timeout)
        is NativeException.Busy -> make(e.info, QuorumliteException::Busy)
        is NativeException.Config -> make(e.info, QuorumliteException::Config)
        is NativeException.Corruption -> make(e.info, QuorumliteException::Corruption)
        is NativeException.Closed -> make(e.info, QuorumliteException::Closed)
        is NativeException.Forbidden -> make(e.info, QuorumliteException::Forbidden)
        is NativeException.Internal -> make(e.info, QuorumliteException::Internal)
    }

private fun make(
    i: ErrorInfo,
    kind: (String, String, Boolean, String?, Int?) -> QuorumliteException,
): QuorumliteException = kind(i.message, i.code, i.retryable, i.leader, i.sqliteCode)

internal fun rows(from: io.quorumlite.ffi.Rows): Rows {
    val columns = from.columns
    return Rows(columns, from.rows.map { row -> Row(columns, row.map(::plain)) }, from.declaredTypes)
}

private fun plain(v: Value): Any? =
    when (v) {
        is Value.Null -> null
        is Value.Integer -> v.value
        is Value.Real -> v.value
        is Value.Text -> v.value
        is Value.Blob -> v.value
    }

internal fun result(from: io.quorumlite.ffi.ExecuteResult): ExecuteResult =
    ExecuteResult(
        from.rowsAffected.toLong(),
        from.lastInsertRowid,
        from.index.toLong(),
        rows(from.rows),
    )

/** Opens; where nobody waits any longer, what has been opened is closed again, in the background. */
internal suspend fun <T : Disposable> opening(open: suspend (Cancellation) -> T?): T =
    endable({ it.destroy() }, open)
