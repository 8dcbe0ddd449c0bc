package io.quorumlite.jdbc;

import java.sql.JDBCType;
import java.sql.ParameterMetaData;
import java.sql.SQLException;
import java.sql.Types;

/** SQLite's parameters have no types, so this reports those of their current values. */
public final class JdbcParameterMetaData extends JdbcWrapper implements ParameterMetaData {
    private final Object[] values;

    JdbcParameterMetaData(Object[] values) {
        this.values = values;
    }

    @Override
    public int getParameterType(int index) throws SQLException {
        Object value = values[Errors.index(index, values.length)];
        if (value == null) return Types.NULL;
        if (value instanceof Integer) return Types.INTEGER;
        if (value instanceof Long) return Types.BIGINT;
        return value instanceof Number ? Types.REAL : Types.VARCHAR;
    }

    @Override
    public String getParameterTypeName(int index) throws SQLException {
        return JDBCType.valueOf(getParameterType(index)).getName();
    }

    @Override public int getParameterCount() { return values.length; }
    @Override public String getParameterClassName(int index) { return String.class.getName(); }
    @Override public int getParameterMode(int index) { return parameterModeIn; }
    @Override public int isNullable(int index) { return parameterNullable; }
    @Override public boolean isSigned(int index) { return true; }
    @Override public int getPrecision(int index) { return 0; }
    @Override public int getScale(int index) { return 0; }
}
