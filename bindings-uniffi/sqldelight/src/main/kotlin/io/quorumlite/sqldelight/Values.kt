// Parameters and columns. SQLDelight counts both from 0.

package io.quorumlite.sqldelight

import app.cash.sqldelight.db.QueryResult
import app.cash.sqldelight.db.SqlCursor
import app.cash.sqldelight.db.SqlPreparedStatement
import io.quorumlite.blocking.Cursor

internal class Parameters(count: Int) : SqlPreparedStatement {
    var values = arrayOfNulls<Any>(count)
        private set

    override fun bindBytes(index: Int, bytes: ByteArray?) = bind(index, bytes)

    override fun bindLong(index: Int, long: Long?) = bind(index, long)

    override fun bindDouble(index: Int, double: Double?) = bind(index, double?.takeUnless { it.isNaN() })

    override fun bindString(index: Int, string: String?) = bind(index, string)

    override fun bindBoolean(index: Int, boolean: Boolean?) = bind(index, boolean)

    private fun bind(index: Int, value: Any?) {
        // SQLDelight's JDBC driver ignores the count, so hand-written calls may pass 0.
        if (index >= values.size) values = values.copyOf(index + 1)
        values[index] = value
    }
}

internal class DriverCursor(private val cursor: Cursor) : SqlCursor {
    override fun next(): QueryResult<Boolean> = QueryResult.Value(cursor.next())

    override fun getString(index: Int): String? = cursor.getString(index)

    override fun getBytes(index: Int): ByteArray? = cursor.getBytes(index)

    override fun getLong(index: Int): Long? = if (cursor.isNull(index)) null else cursor.getLong(index)

    override fun getDouble(index: Int): Double? = if (cursor.isNull(index)) null else cursor.getDouble(index)

    override fun getBoolean(index: Int): Boolean? = getLong(index)?.let { it != 0L }
}
