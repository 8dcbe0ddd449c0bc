package io.quorumlite

import io.quorumlite.ffi.NativeQueuedWrite

/** A write queued by [Database.enqueue]. It runs even if this handle is discarded. */
public class QueuedWrite internal constructor(private val native: NativeQueuedWrite) {
    /**
     * Waits for the write, and returns its result or throws its error.
     *
     * @throws QuorumliteException as for [Database.execute], except that the write is retried without a timeout.
     */
    public suspend fun await(): ExecuteResult = detachable { result(native.result()) }
}
