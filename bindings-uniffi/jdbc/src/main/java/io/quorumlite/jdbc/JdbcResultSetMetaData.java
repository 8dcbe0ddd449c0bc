package io.quorumlite.jdbc;

import io.quorumlite.ColumnInfo;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The columns of a result. As in sqlite-jdbc, their types depend on the current row. */
public final class JdbcResultSetMetaData extends JdbcWrapper implements ResultSetMetaData {
    /** The name of a column that is a cast without an alias. */
    private static final Pattern CAST = Pattern.compile("(?is)cast\\s*\\(.*\\sas\\s+([\\w ]+(?:\\([\\d, ]*\\))?)\\s*\\)");

    private final JdbcConnection connection;
    private final JdbcResultSet result;
    private final List<String> names;
    private final List<String> declaredTypes;
    private final String sql;
    private final Map<String, Table> tables = new HashMap<>();
    private List<ColumnInfo> description;

    JdbcResultSetMetaData(JdbcConnection connection, JdbcResultSet result, Rows rows, String sql) {
        this.connection = connection;
        this.result = result;
        this.sql = sql;
        names = rows.columns();
        declaredTypes = rows.declaredTypes();
    }

    /** Compiles the statement again, so it is not used for the names and types of a result. */
    private ColumnInfo info(int column) throws SQLException {
        int index = Errors.index(column, names.size());
        if (description == null) description = sql == null ? List.of() : connection.describe(sql).getColumns();
        return index < description.size() ? description.get(index) : new ColumnInfo(names.get(index), null, null, null, null);
    }

    /** Null for an expression. */
    private Table.Column origin(int column) throws SQLException {
        ColumnInfo info = info(column);
        if (info.getTable() == null) return null;
        Table table = tables.computeIfAbsent(info.getTable(), name -> new Table(connection, name));
        return table.columns().stream().filter(c -> c.name.equals(info.getOrigin())).findAny().orElse(null);
    }

    private DeclaredType type(int column) throws SQLException {
        String name = getColumnName(column);
        String declared = declaredTypes == null ? info(column).getDeclaredType() : declaredTypes.get(column - 1);
        if (declared != null && !declared.isEmpty()) return new DeclaredType(declared);
        Matcher cast = CAST.matcher(name);
        if (cast.matches()) return new DeclaredType(cast.group(1));
        Object value = result.peek(column);
        if (value instanceof Number) return new DeclaredType(value instanceof Double ? "FLOAT" : "INTEGER");
        return new DeclaredType(value == null ? "NUMERIC" : value instanceof String ? "TEXT" : "BLOB");
    }

    @Override
    public String getColumnClassName(int column) throws SQLException {
        Object value = result.peek(column);
        return (value == null || value instanceof byte[] ? Object.class : value.getClass()).getName();
    }

    @Override
    public int isNullable(int column) throws SQLException {
        Table.Column origin = origin(column);
        return origin != null && origin.notNull ? columnNoNulls : columnNullable;
    }

    @Override
    public boolean isAutoIncrement(int column) throws SQLException {
        Table.Column origin = origin(column);
        return origin != null && origin.autoIncrement;
    }

    @Override
    public boolean isSigned(int column) throws SQLException {
        return List.of("INTEGER", "NUMERIC", "REAL").contains(getColumnTypeName(column));
    }

    @Override public int getColumnCount() { return names.size(); }
    @Override public String getColumnName(int column) throws SQLException {
        return names.get(Errors.index(column, names.size()));
    }
    @Override public String getColumnLabel(int column) throws SQLException { return getColumnName(column); }
    @Override public int getColumnType(int column) throws SQLException { return type(column).ofValue(result.peek(column)); }
    @Override public String getColumnTypeName(int column) throws SQLException { return type(column).name; }
    @Override public int getPrecision(int column) throws SQLException { return type(column).precision; }
    @Override public int getScale(int column) throws SQLException { return type(column).scale; }
    @Override public String getTableName(int column) throws SQLException { return Objects.toString(info(column).getTable(), ""); }
    @Override public String getSchemaName(int column) { return ""; }
    @Override public String getCatalogName(int column) { return ""; }
    @Override public int getColumnDisplaySize(int column) { return Integer.MAX_VALUE; }
    @Override public boolean isCaseSensitive(int column) { return true; }
    @Override public boolean isSearchable(int column) { return true; }
    @Override public boolean isCurrency(int column) { return false; }
    @Override public boolean isReadOnly(int column) { return false; }
    @Override public boolean isWritable(int column) { return true; }
    @Override public boolean isDefinitelyWritable(int column) { return true; }
}
