package io.quorumlite

import io.quorumlite.ffi.LogSink
import java.util.logging.Level
import java.util.logging.Logger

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

/** Logs with `java.util.logging`, which Android sends to Logcat, and which SLF4J and Log4j can take over. */
internal fun logToPlatform(record: LogRecord) {
    val level =
        when (record.level) {
            LogLevel.ERROR -> Level.SEVERE
            LogLevel.WARNING -> Level.WARNING
            LogLevel.INFO -> Level.INFO
            LogLevel.DEBUG, LogLevel.OFF -> Level.FINE
        }
    Logger.getLogger("io.quorumlite").logp(level, record.target, record.nodeId, record.message)
}

internal val defaultSink: Sink = Sink(::logToPlatform)

/** Whether the application has replaced [defaultSink]. */
@Volatile internal var hasOwnSink: Boolean = false

internal class Sink(private val callback: (LogRecord) -> Unit) : LogSink {
    // The shutdown hook calls this too, and so waits for a batch that the logging thread has begun.
    @Synchronized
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
