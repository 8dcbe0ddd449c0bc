// Validates and converts arguments. An IllegalArgumentException names the invalid one.

package io.quorumlite

import io.quorumlite.ffi.Params
import io.quorumlite.ffi.Value
import java.time.Instant
import java.time.LocalDate
import java.time.OffsetDateTime
import java.time.ZonedDateTime
import java.util.UUID
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.DurationUnit

/** The longest accepted duration, as in the core. */
private val MAX_DURATION = 1.days

/** Checks that [v] can be encoded as UTF-8. */
internal fun text(v: String, location: String): String {
    var i = 0
    while (i < v.length) {
        val c = v[i]
        if (c.isSurrogate()) {
            require(c.isHighSurrogate() && i + 1 < v.length && v[i + 1].isLowSurrogate()) {
                "$location: the text contains a lone surrogate, which UTF-8 cannot hold"
            }
            i++
        }
        i++
    }
    return v
}

internal fun path(v: String, name: String): String {
    require('\u0000' !in v) { "$name must be a path, which cannot contain a NUL character" }
    return text(v, name)
}

/** Seconds; `null` stays `null`. */
internal fun seconds(v: Duration?, name: String): Double? {
    if (v == null) return null
    require(v >= Duration.ZERO && v <= MAX_DURATION) {
        "$name must be a duration from 0 to a day, not $v; leave it out for the default"
    }
    return v.toDouble(DurationUnit.SECONDS)
}

/** A non-negative count; `null` stays `null`. */
internal fun count(v: Int?, name: String): UInt? {
    if (v == null) return null
    require(v >= 0) { "$name must be 0 or more, not $v" }
    return v.toUInt()
}

internal fun value(v: Any?, location: () -> String): Value =
    when (v) {
        null -> Value.Null
        is Long -> Value.Integer(v)
        is Int -> Value.Integer(v.toLong())
        is String -> Value.Text(if (v.any(Char::isSurrogate)) text(v, location()) else v)
        is Double -> Value.Real(v)
        // Copied: a cancelled caller may reuse the array before the call reads it.
        is ByteArray -> Value.Blob(v.copyOf())
        is Boolean -> Value.Integer(if (v) 1 else 0)
        is Float -> Value.Real(v.toDouble())
        is Short -> Value.Integer(v.toLong())
        is Byte -> Value.Integer(v.toLong())
        is UInt -> Value.Integer(v.toLong())
        is UShort -> Value.Integer(v.toLong())
        is UByte -> Value.Integer(v.toLong())
        is ULong -> {
            require(v <= Long.MAX_VALUE.toULong()) {
                "${location()}: $v does not fit in a signed 64-bit integer; pass toString() to store it as text"
            }
            Value.Integer(v.toLong())
        }
        is Instant -> Value.Text(storedTime(v, location))
        is OffsetDateTime -> Value.Text(storedTime(v.toInstant(), location))
        is ZonedDateTime -> Value.Text(storedTime(v.toInstant(), location))
        is LocalDate -> Value.Text(storedDate(v, location))
        is UUID -> Value.Text(v.toString())
        is FloatArray -> Value.Blob(storedVector(v))
        else ->
            throw IllegalArgumentException(
                "${location()}: a value of this class cannot be stored: ${v.javaClass.name}; convert it to " +
                    "null, a Boolean, integer, Double, String, ByteArray, Instant, LocalDate, UUID or FloatArray first"
            )
    }

private fun params(s: Statement, location: String): Params =
    if (s.named != null) named(s.named, location) else positional(s.positional.orEmpty(), location)

private fun named(given: Map<*, *>, location: String): Params {
    val values = LinkedHashMap<String, Value>()
    for ((name, v) in given) {
        // Type erasure allows keys of any type.
        require(name is String) { "${location}the name of a parameter must be a String, not $name" }
        text(name, "${location}the name of a parameter")
        values[name] = value(v) { "${location}parameter '$name'" }
    }
    return Params.Named(values)
}

internal fun positional(values: List<*>, location: String = ""): Params =
    Params.Positional(values.mapIndexed { i, v -> value(v) { "${location}parameter ${i + 1}" } })

internal fun statement(s: Statement): io.quorumlite.ffi.Statement =
    io.quorumlite.ffi.Statement(text(s.sql, "sql"), params(s, ""))

internal fun statements(list: List<*>): List<io.quorumlite.ffi.Statement> =
    list.mapIndexed { i, s ->
        require(s is Statement) { "executeBatch takes a list of Statement; item ${i + 1} is not a Statement" }
        val location = "statement ${i + 1}"
        io.quorumlite.ffi.Statement(text(s.sql, "$location: sql"), params(s, "$location, "))
    }

internal fun parameterRows(rows: Iterable<*>): List<Params> =
    rows.mapIndexed { i, row ->
        val location = "row ${i + 1}"
        when (row) {
            is List<*> -> positional(row, "$location, ")
            is Map<*, *> -> named(row, "$location, ")
            else -> throw IllegalArgumentException("executeMany takes a List or a Map for each row; $location is neither")
        }
    }

internal fun addresses(list: List<*>, name: String): List<String> =
    list.map {
        require(it is String) { "each item in $name must be a String, not $it" }
        text(it, "each item in $name")
    }

internal fun texts(map: Map<String, String>, name: String): Map<String, String> =
    map.entries.associate { (key, value) -> text(key, "each name in $name") to text(value, key) }

internal fun bytes(v: Long, name: String): ULong {
    require(v >= 0) { "$name must be a number of bytes, not $v" }
    return v.toULong()
}

internal fun logIndex(v: Long, name: String): ULong {
    require(v >= 0) { "$name must be a log index, not $v" }
    return v.toULong()
}

/** Seconds since 1970. */
internal fun Instant.toNative(): Double = epochSecond + nano / 1e9
