package io.quorumlite

import io.quorumlite.ffi.NativeEvents
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/** A cold flow of events: each collector calls [open]. */
internal fun eventFlow(open: () -> NativeEvents): Flow<Event> = flow {
    val events = mapErrors(open)
    try {
        while (true) {
            val e = detachable({ events.end() }) { events.next() } ?: break
            emit(e.toPublic())
        }
    } finally {
        events.end()
        events.destroy()
    }
}
