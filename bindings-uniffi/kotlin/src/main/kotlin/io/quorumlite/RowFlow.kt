package io.quorumlite

import io.quorumlite.ffi.NativeStream
import io.quorumlite.ffi.SqlCall
import io.quorumlite.ffi.SqlReply
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.yield

/** Like [batchFlow], but emits single rows. */
internal fun rowFlow(open: suspend () -> NativeStream): Flow<Row> = flow {
    batchFlow(open).collect { rows -> for (row in rows) emit(row) }
}

/** A cold flow of a stream's batches: each collector calls [open], and the read stops with the collector. */
internal fun batchFlow(open: suspend () -> NativeStream): Flow<Rows> = flow {
    val stream = open()
    try {
        val direct = Direct(stream.sqlKey(), stream)
        while (true) {
            emit(direct.await(SqlCall.NextRows) { (it as? SqlReply.Queried)?.rows?.let(::rows) } ?: break)
            // The next batch may be ready without a wait.
            yield()
        }
    } finally {
        stream.end()
        stream.destroy()
    }
}
