package io.quorumlite.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.quorumlite.blocking.Cursor;
import java.util.List;

/** The source of a result set's rows. Columns count from 0, and the typed getters are not called for NULL. */
interface Rows {
    int columnCount();

    List<String> columns();

    /** Null if only a description of the statement has them. */
    List<String> declaredTypes();

    boolean next();

    boolean isNull(int column);

    /** Returns null, a Long, a Double, a String or a byte[]. */
    Object get(int column);

    long getLong(int column);

    double getDouble(int column);

    String getString(int column);

    byte[] getBytes(int column);

    void close();

    /** The rows of a statement. */
    final class Streamed implements Rows {
        private final Cursor cursor;

        Streamed(Cursor cursor) {
            this.cursor = cursor;
        }

        @Override public int columnCount() { return cursor.getColumnCount(); }
        @Override public List<String> columns() { return cursor.getColumns(); }
        @Override public List<String> declaredTypes() { return cursor.getDeclaredTypes(); }
        @Override public boolean next() { return cursor.next(); }
        @Override public boolean isNull(int column) { return cursor.isNull(column); }
        @Override public Object get(int column) { return cursor.get(column); }
        @Override public long getLong(int column) { return cursor.getLong(column); }
        @Override public double getDouble(int column) { return cursor.getDouble(column); }
        @Override public String getString(int column) { return cursor.getString(column); }
        @Override public byte[] getBytes(int column) { return cursor.getBytes(column); }
        @Override public void close() { cursor.close(); }
    }

    /** Generated keys or metadata: integers and names. A short row ends with NULLs. */
    final class Listed implements Rows {
        private final List<String> columns;
        private final List<Object[]> rows;
        private int position = -1;

        Listed(List<String> columns, List<Object[]> rows) {
            this.columns = columns;
            this.rows = rows;
        }

        @Override
        public Object get(int column) {
            Object[] row = rows.get(position);
            Object value = column < row.length ? row[column] : null;
            return value instanceof Number ? (Object) ((Number) value).longValue() : value;
        }

        @Override public int columnCount() { return columns.size(); }
        @Override public List<String> columns() { return columns; }
        @Override public List<String> declaredTypes() { return null; }
        @Override public boolean next() { return ++position < rows.size(); }
        @Override public boolean isNull(int column) { return get(column) == null; }
        @Override public long getLong(int column) { return get(column) instanceof Long ? (Long) get(column) : 0; }
        @Override public double getDouble(int column) { return getLong(column); }
        @Override public String getString(int column) { return get(column).toString(); }
        @Override public byte[] getBytes(int column) { return getString(column).getBytes(UTF_8); }
        @Override public void close() {}
    }
}
