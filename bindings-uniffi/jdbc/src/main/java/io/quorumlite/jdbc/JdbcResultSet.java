package io.quorumlite.jdbc;

import static java.nio.charset.StandardCharsets.US_ASCII;

import io.quorumlite.QuorumliteException;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.io.Reader;
import java.io.StringReader;
import java.math.BigDecimal;
import java.sql.Blob;
import java.sql.Clob;
import java.sql.Date;
import java.sql.ResultSetMetaData;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLNonTransientException;
import java.sql.SQLSyntaxErrorException;
import java.sql.Statement;
import java.sql.Time;
import java.sql.Timestamp;
import java.time.DateTimeException;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.util.Calendar;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import javax.sql.rowset.serial.SerialBlob;
import javax.sql.rowset.serial.SerialClob;

/**
 * A forward-only result with sqlite-jdbc's conversions. As there, the first row can be read before {@link #next}, and
 * every column is NULL once there is no row.
 */
public final class JdbcResultSet extends ReadOnlyResultSet {
    private final JdbcStatement statement;
    private final Rows rows;
    private final String sql;
    private final long maxRows;
    private final int columnCount;
    private JdbcResultSetMetaData metaData;
    private Map<String, Integer> positions;
    private boolean hasRow;
    private long row;
    private boolean wasNull;
    private int fetchSize;
    private boolean closed;

    /** {@code sql} is null if the driver made the rows. */
    JdbcResultSet(JdbcStatement statement, Rows rows, String sql, long maxRows) {
        this.statement = statement;
        this.rows = rows;
        this.sql = sql;
        this.maxRows = maxRows;
        columnCount = rows.columnCount();
        fetchSize = statement.getFetchSize();
        hasRow = rows.next();
    }

    @Override
    public boolean next() throws SQLException {
        if (!hasRow) return false;
        if (row > 0) {
            try {
                if (statement.cancelled) throw Errors.cancelled();
                statement.connection.checkOpen();
                hasRow = row != maxRows && rows.next();
            } catch (QuorumliteException e) {
                hasRow = false;
                throw Errors.of(e);
            }
        }
        if (hasRow) row++;
        return hasRow;
    }

    void release() {
        if (!closed) rows.close();
        closed = true;
        hasRow = false;
    }

    @Override
    public void close() {
        release();
        statement.resultClosed(this);
    }

    private void checkOpen() throws SQLException {
        if (isClosed()) throw new SQLNonTransientException("the result set is closed", "24000");
    }

    /** Checks the column, and sets {@link #wasNull}. */
    private boolean isNull(int column) throws SQLException {
        checkOpen();
        int index = Errors.index(column, columnCount);
        wasNull = !hasRow || rows.isNull(index);
        return wasNull;
    }

    /** Like {@link #getObject(int)}, but leaves {@link #wasNull} unchanged and works after closing. */
    Object peek(int column) throws SQLException {
        int index = Errors.index(column, columnCount);
        Object value = hasRow && !isClosed() ? rows.get(index) : null;
        return value instanceof Long && (Long) value == ((Long) value).intValue() ? (Object) ((Long) value).intValue() : value;
    }

    @Override
    public int findColumn(String label) throws SQLException {
        checkOpen();
        Integer known = positions == null ? null : positions.get(label);
        if (known != null) return known;
        // A map does not pay for a single row.
        if (positions == null && row > 1) positions = new HashMap<>();
        List<String> names = rows.columns();
        for (int column = 1; column <= columnCount; column++) {
            if (names.get(column - 1).equalsIgnoreCase(label)) {
                if (positions != null) positions.put(label, column);
                return column;
            }
        }
        throw new SQLSyntaxErrorException("no such column: '" + label + "'", "42S22");
    }

    @Override
    public ResultSetMetaData getMetaData() throws SQLException {
        checkOpen();
        if (metaData == null) metaData = new JdbcResultSetMetaData(statement.connection, this, rows, sql);
        return metaData;
    }

    @Override public Object getObject(int column) throws SQLException { return isNull(column) ? null : peek(column); }
    @Override public String getString(int column) throws SQLException {
        return isNull(column) ? null : rows.getString(column - 1);
    }
    @Override public byte[] getBytes(int column) throws SQLException { return isNull(column) ? null : rows.getBytes(column - 1); }
    @Override public long getLong(int column) throws SQLException { return isNull(column) ? 0 : rows.getLong(column - 1); }
    @Override public double getDouble(int column) throws SQLException { return isNull(column) ? 0 : rows.getDouble(column - 1); }
    @Override public float getFloat(int column) throws SQLException { return (float) getDouble(column); }
    @Override public boolean getBoolean(int column) throws SQLException { return getLong(column) != 0; }
    @Override public int getInt(int column) throws SQLException { return (int) getBounded(column, Integer.MAX_VALUE); }
    @Override public short getShort(int column) throws SQLException { return (short) getBounded(column, Short.MAX_VALUE); }
    @Override public byte getByte(int column) throws SQLException { return (byte) getBounded(column, Byte.MAX_VALUE); }

    private long getBounded(int column, long max) throws SQLException {
        long value = getLong(column);
        if (value > max || value < -max - 1) throw new SQLDataException(value + " is out of range: use getLong", "22003");
        return value;
    }

    @Override
    public BigDecimal getBigDecimal(int column) throws SQLException {
        Object value = getObject(column);
        if (value == null) return null;
        try {
            return value instanceof Double ? BigDecimal.valueOf((Double) value) : new BigDecimal(getString(column));
        } catch (NumberFormatException e) {
            throw notConvertible(column, BigDecimal.class, e);
        }
    }

    private <T> T time(int column, Calendar calendar, Function<Long, T> type) throws SQLException {
        Long millis = isNull(column) ? null : statement.connection.settings.dates.decode(rows, column - 1, calendar);
        return millis == null ? null : type.apply(millis);
    }

    @Override public Date getDate(int column) throws SQLException { return getDate(column, null); }
    @Override public Date getDate(int column, Calendar calendar) throws SQLException { return time(column, calendar, Date::new); }
    @Override public Time getTime(int column) throws SQLException { return getTime(column, null); }
    @Override public Time getTime(int column, Calendar calendar) throws SQLException { return time(column, calendar, Time::new); }
    @Override public Timestamp getTimestamp(int column) throws SQLException { return getTimestamp(column, null); }
    @Override public Timestamp getTimestamp(int column, Calendar calendar) throws SQLException {
        return time(column, calendar, Timestamp::new);
    }

    @Override
    public <T> T getObject(int column, Class<T> type) throws SQLException {
        if (type == null) throw Errors.misuse("the type is null");
        try {
            return type.cast(convert(column, type));
        } catch (DateTimeException e) {
            throw notConvertible(column, type, e);
        }
    }

    /** Other types stay unsupported, because tools then fall back to the conversions that they use with sqlite-jdbc. */
    private Object convert(int column, Class<?> type) throws SQLException {
        if (type == String.class) return getString(column);
        if (type == Boolean.class) return getBoolean(column);
        if (type == BigDecimal.class) return getBigDecimal(column);
        if (type == byte[].class) return getBytes(column);
        if (type == Date.class) return getDate(column);
        if (type == Time.class) return getTime(column);
        if (type == Timestamp.class) return getTimestamp(column);
        if (type == LocalDate.class) return local(column, millis -> new Date(millis).toLocalDate(), LocalDate::parse);
        if (type == LocalTime.class) return local(column, millis -> new Time(millis).toLocalTime(), LocalTime::parse);
        if (type == LocalDateTime.class) {
            return local(column, millis -> new Timestamp(millis).toLocalDateTime(), LocalDateTime::parse);
        }
        if (type == Integer.class) return hasNumber(column) ? getInt(column) : null;
        if (type == Long.class) return hasNumber(column) ? getLong(column) : null;
        if (type == Float.class) return hasNumber(column) ? getFloat(column) : null;
        if (type == Double.class) return hasNumber(column) ? getDouble(column) : null;
        throw Errors.unsupported("conversion to " + type.getName());
    }

    /** Reads a time in the connection's format, or else the ISO 8601 text that {@code setObject} stores. */
    private Object local(int column, Function<Long, ?> fromMillis, Function<String, ?> fromText) throws SQLException {
        try {
            return time(column, null, fromMillis);
        } catch (SQLDataException e) {
            return fromText.apply(getString(column));
        }
    }

    /** Returns false for NULL, and fails for text and blobs. */
    private boolean hasNumber(int column) throws SQLException {
        Object value = getObject(column);
        if (value != null && !(value instanceof Number)) throw notConvertible(column, Number.class, null);
        return value != null;
    }

    private static SQLException notConvertible(int column, Class<?> type, Exception cause) {
        return new SQLDataException("the value in column " + column + " is not a " + type.getSimpleName(), "22018", cause);
    }

    @Override
    public InputStream getBinaryStream(int column) throws SQLException {
        return isNull(column) ? null : new ByteArrayInputStream(getBytes(column));
    }

    @Override
    public InputStream getAsciiStream(int column) throws SQLException {
        return isNull(column) ? null : new ByteArrayInputStream(getString(column).getBytes(US_ASCII));
    }

    @Override
    public Reader getCharacterStream(int column) throws SQLException {
        return isNull(column) ? null : new StringReader(getString(column));
    }

    @Override
    public Blob getBlob(int column) throws SQLException {
        return isNull(column) ? null : new SerialBlob(getBytes(column));
    }

    @Override
    public Clob getClob(int column) throws SQLException {
        return isNull(column) ? null : new TextClob(getString(column));
    }

    @Override
    public void setFetchSize(int size) throws SQLException {
        Errors.checkNotNegative(size);
        fetchSize = size;
    }

    @Override public int getFetchSize() { return fetchSize; }
    @Override public boolean wasNull() { return wasNull; }
    @Override public boolean isClosed() { return closed || statement.isClosed(); }
    @Override public Statement getStatement() { return statement; }
    @Override public int getRow() { return closed ? 0 : (int) row; }
    @Override public boolean isBeforeFirst() { return hasRow && row == 0; }
    @Override public boolean isFirst() { return getRow() == 1; }
    @Override public boolean isAfterLast() { return !hasRow && getRow() > 0; }

    /** SerialClob alone cannot return empty text, a range that passes the end, or a stream of bytes. */
    private static final class TextClob extends SerialClob {
        private static final long serialVersionUID = 1;
        private final String text;

        TextClob(String text) throws SQLException {
            super(text.toCharArray());
            this.text = text;
        }

        @Override
        public String getSubString(long position, int length) throws javax.sql.rowset.serial.SerialException {
            long rest = length() - position + 1;
            return rest == 0 ? "" : super.getSubString(position, (int) Math.min(length, rest));
        }

        @Override
        public InputStream getAsciiStream() {
            return new ByteArrayInputStream(text.getBytes(US_ASCII));
        }
    }
}
