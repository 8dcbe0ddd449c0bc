package io.quorumlite.blocking

import io.quorumlite.PackedRows
import io.quorumlite.QuorumliteException
import io.quorumlite.ffi.DirectReply
import io.quorumlite.mapErrors

/**
 * The result of [Connection.execute], for one thread at a time. It starts before the first row,
 * and later statements do not affect it. Columns count from 0.
 *
 * Getters convert like [`sqlite3_column_*`](https://www.sqlite.org/c3ref/column_blob.html). They
 * throw [IllegalStateException] without a current row, and [IndexOutOfBoundsException] for an
 * unknown column.
 */
public class Cursor internal constructor(private val connection: Connection, first: DirectReply.Batch) : AutoCloseable {
    private val head = PackedRows(first.rows)
    private var batch = head
    private var unread = head.rowCount

    /** The rows after [batch]. */
    private var rest = first.rest

    /** Thrown again by each fetch, so that no caller mistakes it for the end. */
    private var failure: QuorumliteException? = null
    private val row = arrayOfNulls<Any?>(head.columnCount)
    private var hasRow = false

    /** Rows that the statement itself inserted, updated or deleted. */
    public val rowsAffected: Long = first.rowsAffected.toLong()

    /**
     * The name of the PRAGMA, if the statement changed a setting of its connection, such as `foreign_keys`. A pool
     * repeats such a statement on its other connections.
     */
    public val changedSetting: String? = first.setting

    /** The number of columns; 0 if the statement returns no result set. */
    public val columnCount: Int get() = row.size

    /** The column names, in order; a name may occur twice. */
    public val columns: List<String> by lazy { head.columns().first }

    /** Moves to the next row, and returns whether there is one. May block to fetch more. */
    public fun next(): Boolean {
        hasRow = false
        connection.checkOpen()
        while (unread == 0) {
            batch = fetch() ?: return false
            unread = batch.rowCount
        }
        for (i in row.indices) row[i] = batch.next()
        unread--
        hasRow = true
        return true
    }

    private fun fetch(): PackedRows? {
        failure?.let { throw it }
        try {
            return mapErrors { rest?.fetch() }?.let(::PackedRows).also { if (it == null) close() }
        } catch (e: QuorumliteException) {
            failure = e
            throw e
        }
    }

    /** The stored value: `null`, [Long], [Double], [String] or [ByteArray]. */
    public operator fun get(column: Int): Any? {
        check(hasRow) { "the cursor is not on a row: call next(), and check its result" }
        return row[column]
    }

    /** The stored type: [INTEGER], [FLOAT], [TEXT], [BLOB] or [NULL]. */
    public fun getType(column: Int): Int =
        when (get(column)) {
            null -> NULL
            is Long -> INTEGER
            is Double -> FLOAT
            is String -> TEXT
            else -> BLOB
        }

    /** Whether the value is NULL. */
    public fun isNull(column: Int): Boolean = get(column) == null

    /** The value as an integer; 0 for NULL. */
    public fun getLong(column: Int): Long =
        when (val v = get(column)) {
            is Long -> v
            null -> 0
            is Double -> v.toLong()
            else -> cast(v, "INTEGER") as Long
        }

    /** The value as a float; 0 for NULL. */
    public fun getDouble(column: Int): Double =
        when (val v = get(column)) {
            is Double -> v
            null -> 0.0
            is Long -> v.toDouble()
            else -> cast(v, "REAL") as Double
        }

    /** The value as text; `null` for NULL. */
    public fun getString(column: Int): String? =
        when (val v = get(column)) {
            is String? -> v
            is ByteArray -> String(v, Charsets.UTF_8)
            // Java and SQLite agree on short decimals without an exponent.
            is Double -> v.toString().takeIf { it.length <= 12 && 'E' !in it && v.isFinite() && v != 0.0 }
                ?: cast(v, "TEXT") as String
            else -> v.toString()
        }

    /** The value as bytes; `null` for NULL. */
    public fun getBytes(column: Int): ByteArray? = get(column) as? ByteArray ?: getString(column)?.toByteArray()

    private fun cast(v: Any, type: String): Any? = connection.execute("SELECT CAST(? AS $type)", arrayOf(v)).apply { next() }[0]

    /** Discards the remaining rows. Idempotent. */
    override fun close() {
        hasRow = false
        unread = 0
        rest?.destroy()
        rest = null
    }

    /** SQLite's type codes. */
    public companion object {
        public const val INTEGER: Int = 1
        public const val FLOAT: Int = 2
        public const val TEXT: Int = 3
        public const val BLOB: Int = 4
        public const val NULL: Int = 5
    }
}
