// The stored form of the values that are not one of SQLite's five types (docs/guides/queries.md#stored-forms).

package io.quorumlite

import java.nio.ByteBuffer
import java.nio.ByteOrder
import java.time.Instant
import java.time.LocalDate
import java.time.LocalTime
import java.time.OffsetDateTime
import java.time.ZoneOffset
import java.time.format.DateTimeFormatter
import java.time.format.DateTimeFormatterBuilder
import java.time.format.ResolverStyle
import java.time.temporal.TemporalQueries
import java.util.UUID

/** Outside these, SQLite's date functions are undefined, and the texts do not sort by time. */
private val YEARS = 0..9999
private val TIMES = Instant.parse("0000-01-01T00:00:00Z")..Instant.parse("9999-12-31T23:59:59.999999999Z")

private const val UUID_BYTES = 16
private const val UUID_CHARACTERS = 36

/** A date, optionally with a time after `T` or a space, and optionally with an offset. */
private val ISO_8601 =
    DateTimeFormatterBuilder()
        .parseCaseInsensitive()
        .append(DateTimeFormatter.ISO_LOCAL_DATE)
        .optionalStart()
        .appendPattern("['T'][' ']")
        .append(DateTimeFormatter.ISO_LOCAL_TIME)
        .appendPattern("[XXX][X]")
        .toFormatter()
        .withResolverStyle(ResolverStyle.STRICT)

/** `Instant.toString` already has the fewest of 0, 3, 6 or 9 digits that are exact. */
internal fun storedTime(time: Instant, location: () -> String): String {
    require(time in TIMES) { "${location()}: $time is not in the years 0 to 9999" }
    return time.toString().replace('T', ' ').removeSuffix("Z")
}

/** As in SQLite, a time without an offset is in UTC. */
internal fun readTime(text: String): OffsetDateTime {
    val parsed = ISO_8601.parse(text)
    val time = parsed.query(TemporalQueries.localTime()) ?: LocalTime.MIDNIGHT
    val offset = parsed.query(TemporalQueries.offset()) ?: ZoneOffset.UTC
    return OffsetDateTime.of(LocalDate.from(parsed), time, offset)
}

internal fun storedDate(date: LocalDate, location: () -> String): String {
    require(date.year in YEARS) { "${location()}: $date is not in the years 0 to 9999" }
    return date.toString()
}

/** Also reads the BLOB of 16 bytes that other libraries store. */
internal fun readUuid(stored: Any): UUID {
    if (stored is ByteArray && stored.size == UUID_BYTES) {
        val halves = ByteBuffer.wrap(stored)
        return UUID(halves.getLong(), halves.getLong())
    }
    require(stored is String && stored.length == UUID_CHARACTERS) { "it is neither 36 characters nor 16 bytes" }
    return UUID.fromString(stored)
}

internal fun storedVector(vector: FloatArray): ByteArray {
    val bytes = ByteBuffer.allocate(vector.size * Float.SIZE_BYTES).order(ByteOrder.LITTLE_ENDIAN)
    bytes.asFloatBuffer().put(vector)
    return bytes.array()
}

internal fun readVector(stored: ByteArray): FloatArray {
    require(stored.size % Float.SIZE_BYTES == 0) { "its size is not a multiple of 4 bytes" }
    val vector = FloatArray(stored.size / Float.SIZE_BYTES)
    ByteBuffer.wrap(stored).order(ByteOrder.LITTLE_ENDIAN).asFloatBuffer().get(vector)
    return vector
}
