package io.quorumlite

import io.quorumlite.ffi.Cancellation
import io.quorumlite.ffi.NativeStream
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/** A cold flow of rows: each collector calls [open], and the read stops with the collector. */
internal fun rowFlow(open: suspend (Cancellation) -> NativeStream?): Flow<Row> = flow {
    val stream = openHandle(open)
    try {
        while (true) {
            val rows = detachable({ stream.end() }) { stream.nextRows()?.let(::rows) } ?: break
            for (row in rows) emit(row)
        }
    } finally {
        stream.end()
        stream.destroy()
    }
}
