package io.quorumlite.blocking

import io.quorumlite.Database
import io.quorumlite.QuorumliteException
import io.quorumlite.ffi.Cancellation
import io.quorumlite.ffi.WrittenTables
import io.quorumlite.mapErrors
import java.util.function.Predicate
import kotlin.concurrent.thread

/**
 * Reports the tables of a database that any node writes from now on, for libraries that run their own queries
 * again. Applications use [Database.watch].
 *
 * @param onWrite called on a background thread when [poll] may have something to report, at most
 *   100 times a second. Its exceptions go to the handler for uncaught exceptions.
 */
public class TableWatcher(private val database: Database, private val onWrite: Runnable) : AutoCloseable {
    @Volatile private var isClosed = false
    private val cancellation = Cancellation()

    /** The log index up to which [poll] has reported. From 0, everything is reported. */
    @Volatile private var reported: ULong = find(null, null)?.index ?: 0uL

    init {
        thread(isDaemon = true, name = "quorumlite-tables", block = ::watch)
    }

    /**
     * Returns a test of whether a table, named in any case, was written since the last call. It
     * covers all writes that have finished on this node. It may accept tables whose rows are
     * unchanged, and accepts all if the node cannot answer.
     */
    @Synchronized
    public fun poll(): Predicate<String> {
        val written = find(reported, null) ?: return Predicate { true }
        reported = written.index
        val names = written.tables.mapTo(HashSet()) { it.lowercase() }
        return Predicate { it.lowercase() in names }
    }

    /** Stops the background thread without waiting for it. Idempotent. */
    override fun close() {
        isClosed = true
        cancellation.cancel()
    }

    private fun watch() {
        var seen = reported
        while (!isClosed && !database.node.isClosed) {
            val written = find(seen, cancellation)
            Thread.sleep(if (written == null && !isClosed) RETRY_MILLIS else COALESCE_MILLIS)
            seen = written?.index ?: continue
            try {
                if (!isClosed && seen > reported) onWrite.run()
            } catch (e: Exception) {
                Thread.currentThread().let { it.uncaughtExceptionHandler?.uncaughtException(it, e) }
            }
        }
    }

    /** Null after a cancellation or an error. Queries report a lasting error to the application. */
    private fun find(after: ULong?, wait: Cancellation?): WrittenTables? =
        try {
            mapErrors { database.open().writtenTables(after, wait) }
        } catch (_: QuorumliteException) {
            null
        }

    private companion object {
        /** Also lets a local writer call [poll] first, so that its write is reported once. */
        const val COALESCE_MILLIS = 10L
        const val RETRY_MILLIS = 1000L
    }
}
