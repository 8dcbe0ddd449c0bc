package io.quorumlite

/**
 * A statement with its parameters: positional for `?`, or named (without the prefix) for `:name`,
 * `@name` and `$name`.
 *
 * A parameter is `null`, a [Boolean] (stored as 0 or 1), an integer that fits in a [Long], a
 * [Float], [Double], [String] or [ByteArray]. An `Instant`, `OffsetDateTime` or `ZonedDateTime` is stored as text in
 * UTC, a `LocalDate` or `UUID` as text, and a [FloatArray] as a BLOB (docs/guides/queries.md). Running a statement with
 * any other value throws [IllegalArgumentException].
 *
 * @property sql exactly one SQL statement.
 * @property positional the parameters, unless they are named.
 * @property named the parameters, if they are named.
 */
public class Statement private constructor(
    public val sql: String,
    public val positional: List<*>?,
    public val named: Map<*, *>?,
) {
    /** With positional parameters, or none. */
    public constructor(sql: String, vararg params: Any?) : this(sql, params.asList(), null)

    /** With positional parameters. */
    public constructor(sql: String, params: List<Any?>) : this(sql, params, null)

    /** With named parameters. */
    public constructor(sql: String, params: Map<String, Any?>) : this(sql, null, params)

    override fun toString(): String = sql
}
