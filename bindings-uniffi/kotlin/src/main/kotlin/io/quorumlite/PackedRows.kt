package io.quorumlite

import java.nio.ByteBuffer

/** Reads a result in the format of `src/rows.rs`. */
internal class PackedRows(from: io.quorumlite.ffi.Rows) {
    private val bytes = from.packed
    private val buffer = ByteBuffer.wrap(bytes)
    val columnCount = buffer.getInt()
    val rowCount = buffer.getInt()

    init {
        // Most callers of a cursor never ask for the names.
        repeat(2 * columnCount) { if (buffer.get().toInt() == TEXT) slice(buffer) { _, _ -> } }
    }

    /** The names and the declared types of the columns. */
    fun columns(): Pair<List<String>, List<String?>> {
        val header = ByteBuffer.wrap(bytes, 8, bytes.size - 8)
        val names = ArrayList<String>(columnCount)
        val types = ArrayList<String?>(columnCount)
        repeat(columnCount) {
            names += read(header) as String
            types += read(header) as String?
        }
        return names to types
    }

    /** The next value, row by row. */
    fun next(): Any? = read(buffer)

    private fun read(from: ByteBuffer): Any? =
        when (from.get().toInt()) {
            INTEGER -> from.getLong()
            FLOAT -> from.getDouble()
            TEXT -> slice(from) { start, length -> String(bytes, start, length, Charsets.UTF_8) }
            BLOB -> slice(from) { start, length -> bytes.copyOfRange(start, start + length) }
            else -> null
        }

    private inline fun <T> slice(from: ByteBuffer, use: (Int, Int) -> T): T {
        val length = from.getInt()
        val start = from.position()
        // Android 8 lacks ByteBuffer's own overload.
        (from as java.nio.Buffer).position(start + length)
        return use(start, length)
    }

    private companion object {
        const val INTEGER = 1
        const val FLOAT = 2
        const val TEXT = 3
        const val BLOB = 4
    }
}

private val NO_ROWS = Rows(emptyList(), emptyList())

internal fun rows(from: io.quorumlite.ffi.Rows): Rows {
    if (from.packed.isEmpty()) return NO_ROWS
    val packed = PackedRows(from)
    val (columns, types) = packed.columns()
    return Rows(columns, List(packed.rowCount) { Row(columns, Array(columns.size) { packed.next() }.asList()) }, types)
}
