// Calls the native library and converts its results and errors.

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
import io.quorumlite.ffi.openNodes
import io.quorumlite.ffi.startDefaultLogging
import io.quorumlite.ffi.takeLogRecords
import io.quorumlite.ffi.uniffiRustFutureContinuationCallbackImpl
import kotlin.coroutines.resumeWithException
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.ExperimentalCoroutinesApi
import kotlinx.coroutines.launch
import kotlinx.coroutines.suspendCancellableCoroutine

/** How long process exit waits for open nodes to close, in seconds. */
private const val EXIT_TIMEOUT_SECONDS = 10.0

/** Run once, before the first call of the native library. */
internal val initialized: Unit by lazy {
    loadLibrary()
    // Make the first call, a no-op, on one thread: JNA's classes deadlock if two threads initialize
    // them concurrently.
    openNodes()
    // The runtime's threads stay attached to the JVM, as daemons: attaching for each call is slow.
    // They get no name: JNA would copy it by a function that musl lacks, and the JVM would crash.
    Native.setCallbackThreadInitializer(uniffiRustFutureContinuationCallbackImpl, CallbackThreadInitializer(true, false))
    mapErrors { startDefaultLogging(defaultSink) }
    val close =
        Runnable {
            if (Quorumlite.closeAtExit) closeAll(EXIT_TIMEOUT_SECONDS)
            // The application's own callback may be the one that has called `System.exit`.
            if (!hasOwnSink) defaultSink.log(takeLogRecords())
        }
    Runtime.getRuntime().addShutdownHook(Thread(close, "quorumlite-exit"))
}

/** Never cancelled: UniFFI leaks the result of a call that is cancelled as it completes. */
private object Calls : CoroutineScope {
    // Callers in `runBlocking` may occupy every thread of the shared dispatchers. Only a limited
    // view of Dispatchers.IO has its own threads.
    override val coroutineContext =
        Dispatchers.IO.limitedParallelism(Runtime.getRuntime().availableProcessors().coerceAtLeast(2))
}

/**
 * Awaits a native call. Conversions run on coroutine threads, so they cannot delay heartbeats.
 *
 * If the caller is cancelled, this calls [onCancel] and throws immediately. The native call
 * continues, and its result goes to [abandoned].
 */
@OptIn(ExperimentalCoroutinesApi::class)
internal suspend fun <T> detachable(
    onCancel: () -> Unit = {},
    abandoned: (T) -> Unit = {},
    call: suspend () -> T,
): T =
    try {
        suspendCancellableCoroutine { continuation ->
            continuation.invokeOnCancellation { onCancel() }
            Calls.launch {
                // Cancelled before the call: nothing is sent.
                if (!continuation.isActive) return@launch
                try {
                    continuation.resume(call()) { _, value, _ -> abandoned(value) }
                } catch (e: Throwable) {
                    continuation.resumeWithException(mapError(e))
                }
            }
        }
    } catch (e: QuorumliteException) {
        throw withCallerStack(e)
    }

/** Runs a call in the background and ignores its result. */
internal fun inBackground(call: suspend () -> Unit) {
    Calls.launch {
        try {
            call()
        } catch (_: Exception) {
            // The native handle is already destroyed.
        }
    }
}

/** Awaits a native call that is cancelled with its caller. A cancelled [call] returns `null`. */
internal suspend fun <T : Any> cancellable(
    abandoned: (T) -> Unit = {},
    call: suspend (Cancellation) -> T?,
): T {
    val cancellation = Cancellation()
    val returned =
        detachable({ cancellation.cancelUnlessDestroyed() }, { it?.let(abandoned) }) {
            try {
                call(cancellation)
            } finally {
                // Only after the call: UniFFI would use a destroyed argument without checking.
                cancellation.destroy()
            }
        }
    return returned ?: throw CancellationException("the call was cancelled")
}

private fun Cancellation.cancelUnlessDestroyed() {
    try {
        cancel()
    } catch (_: IllegalStateException) {
        // The call has ended.
    }
}

/**
 * In debug mode, kotlinx.coroutines adds the caller's frames only if the caller suspended. If the
 * call completed before that, those frames are on this thread's stack.
 */
internal fun withCallerStack(e: QuorumliteException): QuorumliteException {
    if (e.cause == null) {
        e.stackTrace += Throwable().stackTrace
    }
    return e
}

/** Like [detachable], for synchronous calls. */
internal inline fun <T> mapErrors(call: () -> T): T =
    try {
        call()
    } catch (e: Exception) {
        throw mapError(e)
    }

internal fun closedError(
    message: String = "the node is closed; open the directory again to use it",
): QuorumliteException = QuorumliteException.Closed(message, "CLOSED", r = false, a = false, l = null, s = null)

internal fun mapError(e: Throwable): Throwable =
    when (e) {
        is NativeException -> mapError(e)
        is InternalException ->
            QuorumliteException.Internal(
                "an internal error ended this call: ${e.message}",
                "INTERNAL_PANIC",
                r = false,
                a = true,
                l = null,
                s = null,
            )
        // The native handle is already destroyed.
        is IllegalStateException -> closedError()
        else -> e
    }

private fun mapError(e: NativeException): QuorumliteException =
    when (e) {
        is NativeException.Sql -> make(e.info, QuorumliteException::Sql)
        is NativeException.Constraint -> make(e.info, QuorumliteException::Constraint)
        is NativeException.Conflict -> make(e.info, QuorumliteException::Conflict)
        is NativeException.AlreadyCommitted -> make(e.info, QuorumliteException::AlreadyCommitted)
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
    kind: (String, String, Boolean, Boolean, String?, Int?) -> QuorumliteException,
): QuorumliteException = kind(i.message, i.code, i.retryable, i.maybeApplied, i.leader, i.sqliteCode)

internal fun toKotlinValue(v: Value): Any? =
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
        from.outboxId?.toLong(),
    )

/** Opens a native handle. If the caller is cancelled, the handle is closed in the background. */
internal suspend fun <T : Disposable> openHandle(open: suspend (Cancellation) -> T?): T =
    cancellable({ it.destroy() }, open)
