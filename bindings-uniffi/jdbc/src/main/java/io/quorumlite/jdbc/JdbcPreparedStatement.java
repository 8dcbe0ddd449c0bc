package io.quorumlite.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.quorumlite.ColumnInfo;
import io.quorumlite.QuorumliteException;
import io.quorumlite.StatementInfo;
import java.io.IOException;
import java.io.InputStream;
import java.io.Reader;
import java.io.StringWriter;
import java.math.BigDecimal;
import java.net.URL;
import java.sql.Array;
import java.sql.Blob;
import java.sql.Clob;
import java.sql.Date;
import java.sql.NClob;
import java.sql.ParameterMetaData;
import java.sql.PreparedStatement;
import java.sql.Ref;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.RowId;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLXML;
import java.sql.Time;
import java.sql.Timestamp;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Calendar;
import java.util.List;

/** A statement with parameters, which are encoded as in sqlite-jdbc. Unset ones are NULL. */
public final class JdbcPreparedStatement extends JdbcStatement implements PreparedStatement {
    /** The properties of a statement that do not depend on the schema. */
    static final class Shape {
        final Sql sql;
        final int parameters;
        final boolean returnsRows;

        Shape(Sql sql, StatementInfo info) {
            this.sql = sql;
            parameters = info.getParameters().size();
            // ALTER TABLE can compile to a program with columns, for its internal checks.
            returnsRows = !info.getColumns().isEmpty() && !sql.verb.equals("ALTER");
        }
    }

    private final Shape shape;
    private final Object[] values;
    private final List<Object[]> batch = new ArrayList<>();

    JdbcPreparedStatement(JdbcConnection connection, Shape shape) {
        super(connection);
        this.shape = shape;
        values = new Object[shape.parameters];
    }

    @Override
    void checkAcceptsSql() throws SQLException {
        throw Errors.misuse("a prepared statement cannot run other SQL");
    }

    @Override
    public boolean execute() throws SQLException {
        reset();
        return run(shape.sql, values);
    }

    @Override
    public ResultSet executeQuery() throws SQLException {
        if (!shape.returnsRows || !execute()) throw Errors.misuse("the statement returns no rows: use executeUpdate or execute");
        return getResultSet();
    }

    @Override
    public long executeLargeUpdate() throws SQLException {
        reset();
        return update(values);
    }

    private long update(Object[] row) throws SQLException {
        if (shape.returnsRows) throw Errors.misuse("the statement returns rows: use executeQuery or execute");
        return run(shape.sql, row) ? 0 : getLargeUpdateCount();
    }

    @Override
    public void addBatch() throws SQLException {
        checkOpen();
        batch.add(values.clone());
    }

    @Override
    public void clearBatch() {
        batch.clear();
    }

    @Override
    public long[] executeLargeBatch() throws SQLException {
        reset();
        synchronized (connection) {
            try {
                long[] counts = batch.size() > 1 && shape.sql.changesRows() && !shape.returnsRows ? tryAtomically() : null;
                return counts != null ? counts : runEach(batch, this::update);
            } finally {
                clearBatch();
            }
        }
    }

    /** Runs the batch in one call. Returns null if a row was rejected: the rows before it must then be applied. */
    private long[] tryAtomically() throws SQLException {
        var session = connection.session;
        try {
            return connection.run(this, shape.sql, () -> {
                boolean wasInTransaction = session.inTransaction();
                try {
                    return session.executeBatch(shape.sql.text, batch, timeoutMillis);
                } catch (QuorumliteException.Constraint | QuorumliteException.Sql e) {
                    if (session.inTransaction() != wasInTransaction) throw e;
                    return null;
                }
            });
        } catch (SQLException e) {
            throw batchFailure(e, new long[0]);
        }
    }

    @Override
    public ResultSetMetaData getMetaData() throws SQLException {
        checkOpen();
        List<String> names = new ArrayList<>();
        for (ColumnInfo column : connection.describe(shape.sql.text).getColumns()) names.add(column.getName());
        return new JdbcResultSet(this, new Rows.Listed(names, List.of()), shape.sql.text, 0).getMetaData();
    }

    private void set(int index, Object value) throws SQLException {
        checkOpen();
        values[Errors.index(index, values.length)] = value;
    }

    private void set(int index, java.util.Date value, Calendar calendar) throws SQLException {
        set(index, connection.settings.dates.encode(value, calendar));
    }

    /** Stores an object of any other class, such as a {@code LocalDate} or a {@code UUID}, as its {@code toString()}. */
    @Override
    public void setObject(int index, Object value) throws SQLException {
        if (value == null || value instanceof Long || value instanceof Integer || value instanceof Double
                || value instanceof Float || value instanceof byte[]) {
            set(index, value);
        } else if (value instanceof Short) {
            setShort(index, (Short) value);
        } else if (value instanceof Boolean) {
            setBoolean(index, (Boolean) value);
        } else if (value instanceof java.util.Date) {
            set(index, (java.util.Date) value, null);
        } else if (value instanceof Blob) {
            setBlob(index, (Blob) value);
        } else if (value instanceof Clob) {
            setClob(index, (Clob) value);
        } else {
            set(index, value.toString());
        }
    }

    /** Reads exactly {@code length} bytes, or all of them if it is null. */
    private static byte[] bytes(InputStream stream, Long length) throws SQLException {
        if (stream == null) return null;
        try {
            if (length == null) return stream.readAllBytes();
            Errors.checkNotNegative(length);
            byte[] bytes = stream.readNBytes((int) Math.min(length, Integer.MAX_VALUE));
            if (bytes.length < length) throw new SQLDataException("the stream is shorter than " + length + " bytes", "22026");
            return bytes;
        } catch (IOException e) {
            throw new SQLDataException("cannot read the stream", "22000", e);
        }
    }

    private static String text(InputStream stream, Long length) throws SQLException {
        return stream == null ? null : new String(bytes(stream, length), UTF_8);
    }

    private static String text(Reader reader, long length) throws SQLException {
        Errors.checkNotNegative(length);
        String text = text(reader);
        return text == null || text.length() <= length ? text : text.substring(0, (int) length);
    }

    private static String text(Reader reader) throws SQLException {
        if (reader == null) return null;
        try {
            var text = new StringWriter();
            reader.transferTo(text);
            return text.toString();
        } catch (IOException e) {
            throw new SQLDataException("cannot read the stream", "22000", e);
        }
    }

    @Override public String toString() { return shape.sql.text; }
    @Override public int executeUpdate() throws SQLException { return (int) executeLargeUpdate(); }
    @Override public ParameterMetaData getParameterMetaData() { return new JdbcParameterMetaData(values); }
    @Override public void clearParameters() { Arrays.fill(values, null); }

    @Override public void setNull(int i, int type) throws SQLException { set(i, null); }
    @Override public void setNull(int i, int type, String typeName) throws SQLException { set(i, null); }
    @Override public void setBoolean(int i, boolean value) throws SQLException { set(i, value ? 1 : 0); }
    @Override public void setByte(int i, byte value) throws SQLException { setInt(i, value); }
    @Override public void setShort(int i, short value) throws SQLException { setInt(i, value); }
    @Override public void setInt(int i, int value) throws SQLException { set(i, value); }
    @Override public void setLong(int i, long value) throws SQLException { set(i, value); }
    @Override public void setFloat(int i, float value) throws SQLException { set(i, value); }
    @Override public void setDouble(int i, double value) throws SQLException { set(i, value); }
    @Override public void setBigDecimal(int i, BigDecimal value) throws SQLException { setObject(i, value); }
    @Override public void setString(int i, String value) throws SQLException { set(i, value); }
    @Override public void setNString(int i, String value) throws SQLException { set(i, value); }
    @Override public void setBytes(int i, byte[] value) throws SQLException { set(i, value); }
    @Override public void setDate(int i, Date value) throws SQLException { set(i, value, null); }
    @Override public void setDate(int i, Date value, Calendar calendar) throws SQLException { set(i, value, calendar); }
    @Override public void setTime(int i, Time value) throws SQLException { set(i, value, null); }
    @Override public void setTime(int i, Time value, Calendar calendar) throws SQLException { set(i, value, calendar); }
    @Override public void setTimestamp(int i, Timestamp value) throws SQLException { set(i, value, null); }
    @Override public void setTimestamp(int i, Timestamp value, Calendar calendar) throws SQLException { set(i, value, calendar); }
    @Override public void setObject(int i, Object value, int type) throws SQLException { setObject(i, value); }
    @Override public void setObject(int i, Object value, int type, int scale) throws SQLException { setObject(i, value); }
    @Override public void setBinaryStream(int i, InputStream in) throws SQLException { set(i, bytes(in, null)); }
    @Override public void setBinaryStream(int i, InputStream in, int size) throws SQLException { set(i, bytes(in, (long) size)); }
    @Override public void setBinaryStream(int i, InputStream in, long size) throws SQLException { set(i, bytes(in, size)); }
    @Override public void setBlob(int i, Blob value) throws SQLException {
        setBlob(i, value == null ? null : value.getBinaryStream());
    }
    @Override public void setBlob(int i, InputStream in) throws SQLException { set(i, bytes(in, null)); }
    @Override public void setBlob(int i, InputStream in, long size) throws SQLException { set(i, bytes(in, size)); }
    @Override public void setAsciiStream(int i, InputStream in) throws SQLException { set(i, text(in, null)); }
    @Override public void setAsciiStream(int i, InputStream in, int size) throws SQLException { set(i, text(in, (long) size)); }
    @Override public void setAsciiStream(int i, InputStream in, long size) throws SQLException { set(i, text(in, size)); }
    @Deprecated
    @Override public void setUnicodeStream(int i, InputStream in, int size) throws SQLException { set(i, text(in, (long) size)); }
    @Override public void setCharacterStream(int i, Reader in) throws SQLException { set(i, text(in)); }
    @Override public void setCharacterStream(int i, Reader in, int size) throws SQLException { set(i, text(in, size)); }
    @Override public void setCharacterStream(int i, Reader in, long size) throws SQLException { set(i, text(in, size)); }
    @Override public void setNCharacterStream(int i, Reader in) throws SQLException { set(i, text(in)); }
    @Override public void setNCharacterStream(int i, Reader in, long size) throws SQLException { set(i, text(in, size)); }
    @Override public void setClob(int i, Clob value) throws SQLException {
        setClob(i, value == null ? null : value.getCharacterStream());
    }
    @Override public void setClob(int i, Reader in) throws SQLException { set(i, text(in)); }
    @Override public void setClob(int i, Reader in, long size) throws SQLException { set(i, text(in, size)); }
    @Override public void setNClob(int i, NClob value) throws SQLException { setClob(i, value); }
    @Override public void setNClob(int i, Reader in) throws SQLException { set(i, text(in)); }
    @Override public void setNClob(int i, Reader in, long size) throws SQLException { set(i, text(in, size)); }

    @Override public void setArray(int i, Array value) throws SQLException { throw Errors.unsupported("setArray"); }
    @Override public void setRef(int i, Ref value) throws SQLException { throw Errors.unsupported("setRef"); }
    @Override public void setRowId(int i, RowId value) throws SQLException { throw Errors.unsupported("setRowId"); }
    @Override public void setSQLXML(int i, SQLXML value) throws SQLException { throw Errors.unsupported("setSQLXML"); }
    @Override public void setURL(int i, URL value) throws SQLException { throw Errors.unsupported("setURL"); }
}
