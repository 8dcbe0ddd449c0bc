package io.quorumlite.room

import androidx.sqlite.SQLiteStatement
import androidx.sqlite.throwSQLiteException
import io.quorumlite.blocking.Cursor

/**
 * A statement that runs at its first [step].
 *
 * @param describe returns the current column names.
 * @param execute runs the statement; null stands for no rows.
 */
internal class DriverStatement(
    parameterCount: Int,
    private val describe: () -> List<String>,
    private val execute: (Array<Any?>) -> Cursor?,
) : SQLiteStatement {
    private val params = arrayOfNulls<Any>(parameterCount)
    private var isClosed = false

    /** Not null exactly while there is a current row. */
    private var cursor: Cursor? = null

    /** Kept only until [reset]: Room caches statements, and another node may change the columns of `SELECT *`. */
    private var columns: List<String>? = null

    override fun bindBlob(index: Int, value: ByteArray) = bind(index, value.copyOf())

    override fun bindDouble(index: Int, value: Double) = bind(index, value.takeUnless { it.isNaN() })

    override fun bindLong(index: Int, value: Long) = bind(index, value)

    override fun bindText(index: Int, value: String) = bind(index, value)

    override fun bindNull(index: Int) = bind(index, null)

    override fun getBlob(index: Int): ByteArray = row(index).getBytes(index) ?: ByteArray(0)

    override fun getDouble(index: Int): Double = row(index).getDouble(index)

    override fun getLong(index: Int): Long = row(index).getLong(index)

    override fun getText(index: Int): String = row(index).getString(index).orEmpty()

    override fun isNull(index: Int): Boolean = row(index).isNull(index)

    override fun getColumnType(index: Int): Int = row(index).getType(index)

    override fun getColumnCount(): Int = getColumnNames().size

    override fun getColumnName(index: Int): String = getColumnNames().getOrNull(index) ?: outOfRange()

    override fun getColumnNames(): List<String> {
        checkOpen()
        return cursor?.columns ?: columns ?: translateErrors(describe).also { columns = it }
    }

    override fun step(): Boolean {
        checkOpen()
        val rows = cursor ?: start() ?: return false
        cursor = null
        try {
            if (translateErrors { rows.next() }) cursor = rows
        } finally {
            if (cursor == null) rows.close()
        }
        return cursor != null
    }

    override fun reset() {
        checkOpen()
        cursor?.close()
        cursor = null
        columns = null
    }

    override fun clearBindings() {
        checkOpen()
        params.fill(null)
    }

    override fun close() {
        if (!isClosed) reset()
        isClosed = true
    }

    private fun start(): Cursor? {
        val rows = translateErrors { execute(params) } ?: return null
        // Room has already looked up the positions of its columns.
        if (columns?.let { it != rows.columns.take(it.size) } == true) {
            rows.close()
            throwSQLiteException(SQLITE_SCHEMA, "the statement has run, but a schema change has moved its columns")
        }
        return rows
    }

    private fun bind(index: Int, value: Any?) {
        checkOpen()
        if (cursor != null) throwSQLiteException(SQLITE_MISUSE, "bad parameter or other API misuse")
        if (index !in 1..params.size) outOfRange()
        params[index - 1] = value
    }

    private fun row(column: Int): Cursor {
        checkOpen()
        val row = cursor ?: throwSQLiteException(SQLITE_MISUSE, "no row")
        if (column !in 0 until row.columnCount) outOfRange()
        return row
    }

    private fun outOfRange(): Nothing = throwSQLiteException(SQLITE_RANGE, "column index out of range")

    private fun checkOpen() {
        if (isClosed) throwSQLiteException(SQLITE_MISUSE, "statement is closed")
    }
}
