package io.quorumlite

import io.quorumlite.ffi.NativeEvents
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/** The events of the stream that [open] begins for each collector. */
internal fun eventFlow(open: () -> NativeEvents): Flow<Event> = flow {
    val events = immediate(open)
    try {
        while (true) {
            val e = outcome({ events.end() }) { events.next() } ?: break
            emit(e.toPublic())
        }
    } finally {
        events.end()
        events.destroy()
    }
}
