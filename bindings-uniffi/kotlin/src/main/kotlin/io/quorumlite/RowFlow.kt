package io.quorumlite

import io.quorumlite.ffi.NativeStream
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/** Like [batchFlow], but emits single rows. */
internal fun rowFlow(open: suspend () -> NativeStream): Flow<Row> = flow {
    batchFlow(open).collect { rows -> for (row in rows) emit(row) }
}

/** A cold flow of a stream's batches: each collector calls [open], and the read stops with the collector. */
internal fun batchFlow(open: suspend () -> NativeStream): Flow<Rows> = flow {
    val stream = open()
    try {
        while (true) {
            val rows = detachable({ stream.end() }) { stream.nextRows()?.let(::rows) } ?: break
            emit(rows)
        }
    } finally {
        stream.end()
        stream.destroy()
    }
}
