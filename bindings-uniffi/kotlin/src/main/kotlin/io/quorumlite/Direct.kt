package io.quorumlite

import io.quorumlite.ffi.DirectReply
import io.quorumlite.ffi.DirectRequest
import io.quorumlite.ffi.FfiConverterTypeDirectReply
import io.quorumlite.ffi.FfiConverterTypeDirectRequest
import io.quorumlite.ffi.FfiConverterTypeNativeError
import io.quorumlite.ffi.SessionCounter
import io.quorumlite.ffi.SqlCall
import io.quorumlite.ffi.SqlReply
import java.nio.ByteBuffer
import java.util.concurrent.ConcurrentHashMap
import kotlin.concurrent.thread
import kotlin.coroutines.ContinuationInterceptor
import kotlin.coroutines.coroutineContext
import kotlin.coroutines.resumeWithException
import kotlinx.coroutines.CancellableContinuation
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.suspendCancellableCoroutine
import kotlinx.coroutines.yield

/**
 * Makes the frequent calls of one native object through JNI (`src/direct`).
 *
 * @property owner the object that [key] names. A running call keeps it reachable.
 */
internal class Direct(private val key: ULong, @Suppress("unused") private val owner: Any?) {
    /** Threads may lose each other's updates, which only moves a yield. */
    private var calls = 0

    private external fun exchange(key: Long, request: ByteArray, length: Int): ByteArray

    private fun send(request: DirectRequest): ByteBuffer {
        val size = FfiConverterTypeDirectRequest.allocationSize(request)
        require(size < Int.MAX_VALUE.toULong()) { "the parameters are too large for one call: send fewer at once" }
        val buffer = ByteBuffer.allocate(size.toInt())
        FfiConverterTypeDirectRequest.write(request, buffer)
        return ByteBuffer.wrap(exchange(key.toLong(), buffer.array(), buffer.position()))
    }

    fun call(request: DirectRequest): DirectReply = decode(send(request))

    fun count(counter: SessionCounter): Long = (call(DirectRequest.Count(counter)) as DirectReply.Counted).count

    /** A loop of calls that never suspend must still share its thread. */
    suspend fun cooperate() {
        if (++calls % CALLS_PER_YIELD == 0) yield()
    }

    /**
     * Runs a call, and suspends only if it has to wait. If the caller is cancelled, a database's write or the end
     * of a transaction continues, and any other call stops.
     */
    suspend fun <T> await(call: SqlCall, convert: (SqlReply) -> T): T {
        coroutineContext.ensureActive()
        collector
        val started = call(DirectRequest.Start(call))
        if (started is DirectReply.Finished) return convert(started.reply)
        val id = (started as DirectReply.Pending).id
        try {
            return suspendCancellableCoroutine { continuation ->
                val waiter = Waiter(continuation, convert)
                val early = meet(id.toLong(), waiter) as Answer?
                if (early != null) {
                    waiter.resume(early.bytes)
                } else {
                    continuation.invokeOnCancellation { global.call(DirectRequest.Cancel(id)) }
                }
            }
        } catch (e: QuorumliteException) {
            throw withCallerStack(e)
        }
    }

    private class Answer(val bytes: Result<ByteBuffer>)

    /** An inner class, so that a pending call keeps [owner] reachable. */
    private inner class Waiter<T>(val continuation: CancellableContinuation<T>, val convert: (SqlReply) -> T) {
        fun resume(answer: Result<ByteBuffer>) {
            val reply = answer.mapCatching { (decode(it) as DirectReply.Finished).reply }
            val stream = (reply.getOrNull() as? SqlReply.Opened)?.stream
            if (continuation.isCancelled) {
                stream?.destroy()
                return
            }
            reply.mapCatching(convert).fold(
                { value -> continuation.resume(value) { _, _, _ -> stream?.destroy() } },
                { error -> continuation.resumeWithException(error) },
            )
        }

        /** The collector must run neither application code nor long conversions. */
        fun deliver(answer: Result<ByteBuffer>) {
            val context = continuation.context
            val dispatcher = context[ContinuationInterceptor] as? CoroutineDispatcher
            val size = answer.getOrNull()?.limit() ?: 0
            if (size <= SMALL_REPLY_BYTES && dispatcher?.isDispatchNeeded(context) == true) {
                resume(answer)
            } else {
                inBackground { resume(answer) }
            }
        }
    }

    companion object {
        private const val CALLS_PER_YIELD = 128
        private const val SMALL_REPLY_BYTES = 16 shl 10

        /** For requests that address no object. */
        val global = Direct(0uL, null)

        /** For each pending call, its waiter or its answer, whichever came first. */
        private val arrivals = ConcurrentHashMap<Long, Any>()

        /** Returns the other party of the call [id] if that came first, and otherwise leaves [party] for it. */
        private fun meet(id: Long, party: Any): Any? = arrivals.putIfAbsent(id, party)?.also { arrivals.remove(id) }

        /** Receives the replies of all pending calls. */
        private val collector by lazy {
            thread(isDaemon = true, name = "quorumlite-replies") {
                while (true) {
                    try {
                        val id = (global.call(DirectRequest.NextCompleted) as DirectReply.Counted).count
                        val answer = runCatching { global.send(DirectRequest.TakeCompleted) }
                        (meet(id, Answer(answer)) as Direct.Waiter<*>?)?.deliver(answer)
                    } catch (e: Throwable) {
                        Thread.currentThread().let { it.uncaughtExceptionHandler?.uncaughtException(it, e) }
                    }
                }
            }
        }

        private fun decode(answer: ByteBuffer): DirectReply {
            if (answer.get().toInt() != 0) throw mapError(FfiConverterTypeNativeError.read(answer))
            return FfiConverterTypeDirectReply.read(answer)
        }
    }
}
