package io.quorumlite

/**
 * A query result: a list of [Row] with column metadata.
 *
 * @property columns the column names, in order; a name may occur twice.
 * @property declaredTypes the types from CREATE TABLE; null for expressions or if unknown.
 */
public class Rows internal constructor(
    public val columns: List<String>,
    private val rows: List<Row>,
    public val declaredTypes: List<String?> = columns.map { null },
) : AbstractList<Row>() {
    override val size: Int get() = rows.size

    override fun get(index: Int): Row = rows[index]
}

/**
 * One row. A value is `null`, [Long], [Double], [String] or [ByteArray], by its SQLite type. Access
 * columns by zero-based index or by name. A name selects the first exact match, or else the first
 * match that ignores ASCII case, as in SQLite.
 *
 * Typed getters never convert: [long] on a TEXT throws [IllegalStateException]. In Java they are
 * `getLong`, `getString` and so on. [value] converts to further types, and [decode] converts a whole row.
 *
 * @property columns the column names, in order.
 */
public class Row internal constructor(
    public val columns: List<String>,
    private val values: List<Any?>,
) {
    /** A column's value. Throws [IndexOutOfBoundsException] if there is no such column. */
    public operator fun get(index: Int): Any? {
        if (index !in values.indices) {
            throw IndexOutOfBoundsException("there is no column $index in a row of ${values.size}")
        }
        return values[index]
    }

    /** A column's value. Throws [NoSuchElementException] if there is no such column. */
    public operator fun get(column: String): Any? = values[indexOf(column)]

    /**
     * A column's value as [T], such as `row.value<Instant>(0)`. NULL needs a nullable type.
     *
     * The types are [Long], [Int], [Short], [Byte], [Boolean], [Double], [Float], [String], [ByteArray], [FloatArray],
     * `Instant`, `OffsetDateTime`, `ZonedDateTime`, `LocalDate` and `UUID`. [Any] gives the stored value. See
     * docs/guides/queries.md#stored-forms.
     *
     * @throws QuorumliteException.Sql if the value does not fit the type (`SQLITE_MISMATCH`).
     */
    public inline fun <reified T> value(index: Int): T = read(index, T::class.java, null is T) as T

    /** A column's value as [T], such as `row.value<UUID?>("parent")`. */
    public inline fun <reified T> value(column: String): T = value<T>(indexOf(column))

    /** Like [value], for Java: `row.get(0, Instant.class)`. NULL gives `null`. */
    public fun <T : Any> get(index: Int, type: Class<T>): T? = get(index)?.let { convert(it, type, columns[index]) }

    /** Like [value], for Java: `row.get("parent", UUID.class)`. NULL gives `null`. */
    public fun <T : Any> get(column: String, type: Class<T>): T? = get(indexOf(column), type)

    @PublishedApi
    internal fun read(index: Int, type: Class<*>, allowsNull: Boolean): Any? {
        if (!allowsNull && get(index) == null) throw mismatch(columns[index], "it is NULL, which needs a nullable type")
        return get(index, type)
    }

    @PublishedApi
    internal fun indexOf(column: String): Int {
        val index = findColumn(columns, column)
        if (index < 0) {
            throw NoSuchElementException(
                "there is no column '$column' in this row; the columns are ${columns.joinToString()}"
            )
        }
        return index
    }

    private inline fun <reified T : Any> typed(index: Int, type: String): T? {
        val value = get(index) ?: return null
        return value as? T
            ?: throw IllegalStateException(
                "column $index ('${columns[index]}') is ${typeName(value)} in this row, not $type"
            )
    }

    private fun <T : Any> T?.notNull(index: Int, getter: String): T =
        this
            ?: throw IllegalStateException(
                "column $index ('${columns[index]}') is NULL in this row; ${getter}OrNull allows it"
            )

    /** An INTEGER. */
    @JvmName("getLong")
    public fun long(index: Int): Long = longOrNull(index).notNull(index, "long")

    /** An INTEGER. */
    @JvmName("getLong")
    public fun long(column: String): Long = long(indexOf(column))

    /** An INTEGER or NULL. */
    @JvmName("getLongOrNull")
    public fun longOrNull(index: Int): Long? = typed<Long>(index, "an INTEGER")

    /** An INTEGER or NULL. */
    @JvmName("getLongOrNull")
    public fun longOrNull(column: String): Long? = longOrNull(indexOf(column))

    /** A 32-bit INTEGER. Throws [IllegalStateException] if it is out of range. */
    @JvmName("getInt")
    public fun int(index: Int): Int = intOrNull(index).notNull(index, "int")

    /** A 32-bit INTEGER. Throws [IllegalStateException] if it is out of range. */
    @JvmName("getInt")
    public fun int(column: String): Int = int(indexOf(column))

    /** A 32-bit INTEGER or NULL. */
    @JvmName("getIntOrNull")
    public fun intOrNull(index: Int): Int? {
        val value = longOrNull(index) ?: return null
        check(value in Int.MIN_VALUE..Int.MAX_VALUE) {
            "column $index ('${columns[index]}') is $value in this row, beyond 32 bits; use long"
        }
        return value.toInt()
    }

    /** A 32-bit INTEGER or NULL. */
    @JvmName("getIntOrNull")
    public fun intOrNull(column: String): Int? = intOrNull(indexOf(column))

    /** An INTEGER as a Boolean: nonzero is true. */
    @JvmName("getBoolean")
    public fun boolean(index: Int): Boolean = booleanOrNull(index).notNull(index, "boolean")

    /** An INTEGER as a Boolean: nonzero is true. */
    @JvmName("getBoolean")
    public fun boolean(column: String): Boolean = boolean(indexOf(column))

    /** An INTEGER as a Boolean, or NULL. */
    @JvmName("getBooleanOrNull")
    public fun booleanOrNull(index: Int): Boolean? = longOrNull(index)?.let { it != 0L }

    /** An INTEGER as a Boolean, or NULL. */
    @JvmName("getBooleanOrNull")
    public fun booleanOrNull(column: String): Boolean? = booleanOrNull(indexOf(column))

    /** A REAL. */
    @JvmName("getDouble")
    public fun double(index: Int): Double = doubleOrNull(index).notNull(index, "double")

    /** A REAL. */
    @JvmName("getDouble")
    public fun double(column: String): Double = double(indexOf(column))

    /** A REAL or NULL. */
    @JvmName("getDoubleOrNull")
    public fun doubleOrNull(index: Int): Double? = typed<Double>(index, "a REAL")

    /** A REAL or NULL. */
    @JvmName("getDoubleOrNull")
    public fun doubleOrNull(column: String): Double? = doubleOrNull(indexOf(column))

    /** A TEXT. */
    @JvmName("getString")
    public fun string(index: Int): String = stringOrNull(index).notNull(index, "string")

    /** A TEXT. */
    @JvmName("getString")
    public fun string(column: String): String = string(indexOf(column))

    /** A TEXT or NULL. */
    @JvmName("getStringOrNull")
    public fun stringOrNull(index: Int): String? = typed<String>(index, "a TEXT")

    /** A TEXT or NULL. */
    @JvmName("getStringOrNull")
    public fun stringOrNull(column: String): String? = stringOrNull(indexOf(column))

    /** A BLOB. */
    @JvmName("getBytes")
    public fun bytes(index: Int): ByteArray = bytesOrNull(index).notNull(index, "bytes")

    /** A BLOB. */
    @JvmName("getBytes")
    public fun bytes(column: String): ByteArray = bytes(indexOf(column))

    /** A BLOB or NULL. */
    @JvmName("getBytesOrNull")
    public fun bytesOrNull(index: Int): ByteArray? = typed<ByteArray>(index, "a BLOB")

    /** A BLOB or NULL. */
    @JvmName("getBytesOrNull")
    public fun bytesOrNull(column: String): ByteArray? = bytesOrNull(indexOf(column))

    /** The values in the order of the columns. */
    public fun toList(): List<Any?> = values

    /** The values by column name. For duplicate names, the first column wins. */
    public fun toMap(): Map<String, Any?> {
        val map = LinkedHashMap<String, Any?>()
        columns.forEachIndexed { i, column -> if (column !in map) map[column] = values[i] }
        return map
    }

    /** The first column: `val (id, name) = row`. */
    public operator fun component1(): Any? = get(0)

    /** The second column. */
    public operator fun component2(): Any? = get(1)

    /** The third column. */
    public operator fun component3(): Any? = get(2)

    /** The fourth column. */
    public operator fun component4(): Any? = get(3)

    /** The fifth column. */
    public operator fun component5(): Any? = get(4)

    /** Compares columns and values; BLOBs are compared by content. */
    override fun equals(other: Any?): Boolean =
        other is Row &&
            columns == other.columns &&
            values.indices.all { i ->
                val (a, b) = values[i] to other.values[i]
                if (a is ByteArray && b is ByteArray) a.contentEquals(b) else a == b
            }

    override fun hashCode(): Int =
        values.fold(columns.hashCode()) { hash, v ->
            31 * hash + ((v as? ByteArray)?.contentHashCode() ?: v.hashCode())
        }

    override fun toString(): String =
        columns.indices.joinToString(prefix = "{", postfix = "}") { i ->
            val v = values[i]
            "${columns[i]}=" + if (v is ByteArray) "${v.size} bytes" else v
        }
}

/** The index of the column that [name] selects, or -1. */
internal fun findColumn(columns: List<String>, name: String): Int {
    val exact = columns.indexOf(name)
    return if (exact >= 0) exact else columns.indexOfFirst { equalsIgnoreAsciiCase(it, name) }
}

private fun equalsIgnoreAsciiCase(a: String, b: String): Boolean =
    a.length == b.length && a.indices.all { lowercased(a[it]) == lowercased(b[it]) }

/** Lowercases ASCII letters only. */
private fun lowercased(c: Char): Char = if (c in 'A'..'Z') c + ('a' - 'A') else c

/**
 * The result of a write.
 *
 * @property rowsAffected rows that the statement itself inserted, updated or deleted.
 * @property lastInsertRowid the rowid of the last row that this command inserted, or 0.
 * @property index the log index at which the write was applied.
 * @property rows the rows of a RETURNING clause.
 * @property outboxId the ID of the write in the outbox, unless it is [confirmed].
 */
public data class ExecuteResult(
    val rowsAffected: Long,
    val lastInsertRowid: Long,
    val index: Long,
    val rows: Rows,
    val outboxId: Long? = null,
) {
    /**
     * Whether the cluster has applied the write. It has not yet if [Config.offlineWrites] has put it into the outbox,
     * and the other properties are then those of this device.
     */
    val confirmed: Boolean get() = outboxId == null
}
