package io.quorumlite

import io.quorumlite.ffi.LogSink

/** How much is logged; see [Quorumlite.startLogging]. */
public enum class LogLevel {
    ERROR,
    WARNING,
    INFO,
    DEBUG,
    OFF,
}

/**
 * A log record.
 *
 * @property target the module that logged it.
 * @property nodeId the node concerned, if known.
 * @property index the index of the Raft entry being processed, if any.
 */
public data class LogRecord(
    val level: LogLevel,
    val message: String,
    val target: String,
    val nodeId: String?,
    val index: Long?,
)

internal class Sink(private val callback: (LogRecord) -> Unit) : LogSink {
    override fun log(records: List<io.quorumlite.ffi.LogRecord>) {
        for (r in records) {
            try {
                val level = LogLevel.valueOf(r.level.uppercase())
                callback(LogRecord(level, r.message, r.target, r.nodeId, r.index?.toLong()))
            } catch (e: Exception) {
                // There is no caller to report to, and the logging thread must survive.
                e.printStackTrace()
            }
        }
    }
}
