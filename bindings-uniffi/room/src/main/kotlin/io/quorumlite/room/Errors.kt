package io.quorumlite.room

import androidx.sqlite.throwSQLiteException
import io.quorumlite.QuorumliteException

// https://www.sqlite.org/rescode.html
internal const val SQLITE_ERROR = 1
internal const val SQLITE_IOERR = 10
internal const val SQLITE_SCHEMA = 17
internal const val SQLITE_MISUSE = 21
internal const val SQLITE_RANGE = 25

internal inline fun <T> translateErrors(call: () -> T): T =
    try {
        call()
    } catch (e: QuorumliteException) {
        throw translate(e)
    }

internal fun translate(error: QuorumliteException): Throwable {
    val code =
        error.sqliteCode ?: when (error) {
            is QuorumliteException.Sql, is QuorumliteException.Forbidden, is QuorumliteException.Config -> SQLITE_ERROR
            is QuorumliteException.Closed -> SQLITE_MISUSE
            // Not SQLITE_BUSY, which would invite repeating a write that may have been applied.
            else -> SQLITE_IOERR
        }
    val message =
        when {
            error is QuorumliteException.Constraint || error is QuorumliteException.Sql -> error.message
            DUPLICATE_KEY.containsMatchIn(error.message.orEmpty()) -> error.code
            else -> "${error.message} (${error.code})"
        }
    // The exception's class differs between Android and the JVM, so this module never names it.
    return try {
        throwSQLiteException(code, message)
    } catch (e: RuntimeException) {
        e.initCause(error)
    }
}

/** `@Upsert` ignores a failed insert whose message has one of these, even as part of a port or a log index. */
private val DUPLICATE_KEY = Regex("unique|1555|2067", RegexOption.IGNORE_CASE)
