// Converts a stored value to the type that the application asks for.

package io.quorumlite

import java.time.DateTimeException
import java.time.Instant
import java.time.LocalDate
import java.time.OffsetDateTime
import java.time.ZonedDateTime
import java.util.UUID

/** SQLite's result code `SQLITE_MISMATCH`. */
private const val MISMATCH = 20

/** Converts the value of [column], which is not NULL. */
internal fun <T : Any> convert(stored: Any, type: Class<T>, column: String): T {
    val boxed = type.kotlin.javaObjectType
    try {
        return boxed.cast(converted(stored, boxed))
    } catch (e: IllegalArgumentException) {
        throw unreadable(column, e)
    } catch (e: DateTimeException) {
        throw unreadable(column, e)
    }
}

private fun converted(stored: Any, type: Class<*>): Any =
    when (type) {
        Any::class.java -> stored
        Long::class.javaObjectType -> asInteger(stored)
        Int::class.javaObjectType -> asInteger(stored, Int.MIN_VALUE..Int.MAX_VALUE)
        Short::class.javaObjectType -> asInteger(stored, Short.MIN_VALUE..Short.MAX_VALUE).toShort()
        Byte::class.javaObjectType -> asInteger(stored, Byte.MIN_VALUE..Byte.MAX_VALUE).toByte()
        Boolean::class.javaObjectType -> asInteger(stored) != 0L
        Double::class.javaObjectType -> asNumber(stored).toDouble()
        Float::class.javaObjectType -> asNumber(stored).toFloat()
        String::class.java -> asText(stored)
        ByteArray::class.java -> asBlob(stored)
        FloatArray::class.java -> readVector(asBlob(stored))
        Instant::class.java -> readTime(asText(stored)).toInstant()
        OffsetDateTime::class.java -> readTime(asText(stored))
        ZonedDateTime::class.java -> readTime(asText(stored)).toZonedDateTime()
        LocalDate::class.java -> LocalDate.parse(asText(stored))
        UUID::class.java -> readUuid(stored)
        else -> throw IllegalArgumentException("${type.name} is not a supported type")
    }

private inline fun <reified T> checked(stored: Any, expected: String): T {
    require(stored is T) { "it is ${typeName(stored)}, not $expected" }
    return stored
}

private fun asInteger(stored: Any): Long = checked<Long>(stored, "an INTEGER")

private fun asInteger(stored: Any, range: IntRange): Int {
    val number = asInteger(stored)
    require(number in range) { "$number is not in $range" }
    return number.toInt()
}

/** SQLite returns an INTEGER for many expressions whose value happens to be whole. */
private fun asNumber(stored: Any): Number = checked<Number>(stored, "a number")

private fun asText(stored: Any): String = checked<String>(stored, "a TEXT")

private fun asBlob(stored: Any): ByteArray = checked<ByteArray>(stored, "a BLOB")

internal fun typeName(stored: Any): String =
    when (stored) {
        is Long -> "an INTEGER"
        is Double -> "a REAL"
        is String -> "a TEXT"
        else -> "a BLOB"
    }

internal fun mismatch(column: String, reason: String?): QuorumliteException =
    QuorumliteException.Sql("cannot read the column '$column': $reason", "SQLITE_MISMATCH", false, false, null, MISMATCH)

internal fun unreadable(column: String, cause: Exception): QuorumliteException =
    mismatch(column, cause.message).apply { initCause(cause) }
