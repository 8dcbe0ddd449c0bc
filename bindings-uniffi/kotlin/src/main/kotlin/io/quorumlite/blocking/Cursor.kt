package io.quorumlite.blocking

import io.quorumlite.PackedRows
import io.quorumlite.QuorumliteException
import io.quorumlite.Row
import io.quorumlite.ffi.BlockingCall
import io.quorumlite.ffi.DirectReply
import io.quorumlite.queried
import io.quorumlite.value

/**
 * The result of [Connection.execute], for one thread at a time. It starts before the first row,
 * and later statements do not affect it. Columns count from 0.
 *
 * Getters convert like [`sqlite3_column_*`](https://www.sqlite.org/c3ref/column_blob.html). They
 * throw [IllegalStateException] without a current row, and [IndexOutOfBoundsException] for an
 * unknown column.
 */
public class Cursor internal constructor(
    private val connection: Connection,
    first: DirectReply.Batch,
    private val timeoutMillis: Long,
) : AutoCloseable {
    private val head = PackedRows(first.rows)
    private var header: Pair<List<String>, List<String?>>? = null
    private var batch = head
    private var unread = head.rowCount

    /** The native key of the rows after [batch], or 0. */
    private var rest = first.cursor

    /** Thrown again by each fetch, so that no caller mistakes it for the end. */
    private var failure: QuorumliteException? = null
    private val row = arrayOfNulls<Any?>(head.columnCount)
    private var hasRow = false

    /** Rows that the statement itself inserted, updated or deleted. */
    public val rowsAffected: Long = first.rowsAffected.toLong()

    /** The number of columns; 0 if the statement returns no result set. */
    public val columnCount: Int get() = row.size

    /** The column names, in order; a name may occur twice. */
    public val columns: List<String> get() = header().first

    /** The types from CREATE TABLE; null for expressions or if unknown. */
    public val declaredTypes: List<String?> get() = header().second

    private fun header() = header ?: head.columns().also { header = it }

    /** Whether [next] would find a row. Keeps the current row, and may block to fetch more. */
    public fun hasNext(): Boolean {
        connection.checkOpen()
        while (unread == 0 && rest != 0uL) fetch()
        return unread > 0
    }

    private fun fetch() {
        failure?.let { throw it }
        try {
            val reply = connection.call(BlockingCall.Fetch(rest), timeoutMillis) as DirectReply.Batch
            batch = PackedRows(reply.rows)
            unread = batch.rowCount
            rest = reply.cursor
        } catch (e: QuorumliteException) {
            failure = e
            throw e
        }
    }

    /** Moves to the next row, and returns whether there is one. */
    public fun next(): Boolean {
        hasRow = false
        if (!hasNext()) return false
        for (i in row.indices) row[i] = batch.next()
        unread--
        hasRow = true
        return true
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
            else -> cast(getString(column)).long(0)
        }

    /** The value as a float; 0 for NULL. */
    public fun getDouble(column: Int): Double =
        when (val v = get(column)) {
            is Double -> v
            null -> 0.0
            is Long -> v.toDouble()
            else -> cast(getString(column)).double(1)
        }

    /** The value as text; `null` for NULL. */
    public fun getString(column: Int): String? =
        when (val v = get(column)) {
            is String? -> v
            is ByteArray -> String(v, Charsets.UTF_8)
            // Java and SQLite agree on short decimals without an exponent.
            is Double -> v.toString().takeIf { it.length <= 12 && 'E' !in it && v.isFinite() && v != 0.0 } ?: cast(v).string(2)
            else -> v.toString()
        }

    /** The value as bytes; `null` for NULL. */
    public fun getBytes(column: Int): ByteArray? = get(column) as? ByteArray ?: getString(column)?.toByteArray()

    /** SQLite's own conversions to INTEGER, REAL and TEXT. */
    private fun cast(v: Any?): Row = queried(connection.call(BlockingCall.Cast(value(v) { "the value" })))[0]

    /** Discards the remaining rows. Idempotent. */
    override fun close() {
        val key = rest
        hasRow = false
        unread = 0
        rest = 0uL
        try {
            if (key != 0uL) connection.call(BlockingCall.CloseCursor(key))
        } catch (_: QuorumliteException.Closed) {
            // The connection has released it.
        }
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
