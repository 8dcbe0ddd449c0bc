package io.quorumlite.jdbc;

import java.sql.Connection;
import java.sql.JDBCType;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLSyntaxErrorException;
import java.sql.Types;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Predicate;
import java.util.regex.Pattern;

/** Describes the schema in the form that sqlite-jdbc does. Catalog and schema arguments do not filter anything. */
public final class JdbcDatabaseMetaData extends Capabilities {
    private static final int UNLIMITED_SIZE = 2_000_000_000;
    private static final String TABLE = "TABLE_CAT TABLE_SCHEM TABLE_NAME ";
    private static final String TYPE = "TYPE_CAT TYPE_SCHEM TYPE_NAME ";
    private static final String PROCEDURE = "PROCEDURE_CAT PROCEDURE_SCHEM PROCEDURE_NAME ";
    private static final String PRIVILEGE = "GRANTOR GRANTEE PRIVILEGE IS_GRANTABLE";
    private static final String COLUMN_DETAILS = "SQL_DATA_TYPE SQL_DATETIME_SUB CHAR_OCTET_LENGTH ORDINAL_POSITION IS_NULLABLE "
            + "SCOPE_CATALOG SCOPE_SCHEMA SCOPE_TABLE SOURCE_DATA_TYPE ";
    private static final Map<String, Integer> RULES = Map.of(
            "CASCADE", importedKeyCascade,
            "RESTRICT", importedKeyRestrict,
            "SET NULL", importedKeySetNull,
            "NO ACTION", importedKeyNoAction,
            "SET DEFAULT", importedKeySetDefault);

    private static volatile String sqliteVersion;

    private final JdbcConnection connection;

    JdbcDatabaseMetaData(JdbcConnection connection) {
        this.connection = connection;
    }

    private ResultSet result(String columns, List<Object[]> rows) throws SQLException {
        connection.checkOpen();
        return new JdbcResultSet(new JdbcStatement(connection), new Rows.Listed(List.of(columns.split(" ")), rows), null, 0);
    }

    private ResultSet empty(String columns) throws SQLException {
        return result(columns, List.of());
    }

    private static Object[] row(Object... values) {
        return values;
    }

    private static Comparator<Object[]> by(int column) {
        return Comparator.comparing(row -> (String) row[column]);
    }

    /** Matches like LIKE, whatever {@code case_sensitive_like} says. A null or empty pattern matches everything. */
    private static Predicate<String> like(String pattern) {
        if (pattern == null || pattern.isEmpty()) return name -> true;
        var regex = new StringBuilder();
        boolean escaped = false;
        for (int c : pattern.codePoints().toArray()) {
            if (!escaped && (c == '%' || c == '_')) regex.append(c == '%' ? ".*" : ".");
            else if (escaped || c != '\\') regex.append(Pattern.quote(Character.toString(c)));
            escaped = !escaped && c == '\\';
        }
        return Pattern.compile(regex.toString(), Pattern.CASE_INSENSITIVE | Pattern.DOTALL).asMatchPredicate();
    }

    /** The name and JDBC type of each table, by name. */
    private List<Object[]> tables(String pattern) throws SQLException {
        List<Object[]> tables = connection.query(
                "SELECT name, CASE WHEN name GLOB 'sqlite_*' THEN 'SYSTEM TABLE'"
                        + " WHEN sql GLOB 'CREATE VIRTUAL *' THEN 'VIRTUAL TABLE' ELSE upper(type) END"
                        + " FROM sqlite_schema WHERE type IN ('table', 'view') OR name GLOB 'sqlite_*'");
        tables.addAll(connection.query("SELECT name, 'GLOBAL TEMPORARY' FROM sqlite_temp_schema WHERE type IN ('table', 'view')"));
        tables.add(row("sqlite_schema", "SYSTEM TABLE"));
        Predicate<String> wanted = like(pattern);
        tables.removeIf(table -> !wanted.test((String) table[0]));
        tables.sort(by(0));
        return tables;
    }

    private static String required(String table) throws SQLException {
        if (table == null || table.isEmpty()) throw Errors.misuse("a table name is required");
        return table;
    }

    private Table existing(String name) throws SQLException {
        Table table = new Table(connection, required(name));
        if (table.columns().isEmpty()) throw new SQLSyntaxErrorException("no such table: " + name, "42S02");
        return table;
    }

    @Override
    public ResultSet getTables(String catalog, String schema, String pattern, String[] types) throws SQLException {
        List<Object[]> rows = new ArrayList<>();
        for (Object[] table : tables(pattern)) {
            if (types == null || types.length == 0 || Arrays.stream(types).anyMatch(((String) table[1])::equalsIgnoreCase)) {
                rows.add(row(null, null, table[0], table[1]));
            }
        }
        rows.sort(by(3));
        return result(TABLE + "TABLE_TYPE REMARKS " + TYPE + "SELF_REFERENCING_COL_NAME REF_GENERATION", rows);
    }

    @Override
    public ResultSet getTableTypes() throws SQLException {
        return result(
                "TABLE_TYPE", List.of(row("GLOBAL TEMPORARY"), row("SYSTEM TABLE"), row("TABLE"), row("VIEW"), row("VIRTUAL TABLE")));
    }

    @Override
    public ResultSet getColumns(String catalog, String schema, String tablePattern, String columnPattern) throws SQLException {
        Predicate<String> wanted = like(columnPattern);
        List<Object[]> rows = new ArrayList<>();
        for (Object[] table : tables(tablePattern)) {
            for (Table.Column column : new Table(connection, (String) table[0]).columns()) {
                if (!wanted.test(column.name)) continue;
                DeclaredType type = column.type;
                boolean sized = type.precision > 0;
                // Tools expect sqlite-jdbc's size, which adds the scale to the precision.
                int size = sized ? type.precision + type.scale : UNLIMITED_SIZE;
                int digits = sized || type.isText() || type.ofColumn() == Types.INTEGER ? type.scale : 10;
                rows.add(row(
                        null, null, table[0], column.name, type.ofColumn(), type.name, size, UNLIMITED_SIZE, digits, 10,
                        column.notNull ? columnNoNulls : columnNullable, null, column.defaultValue, 0, 0, UNLIMITED_SIZE,
                        column.position, yesNo(!column.notNull), null, null, null, null,
                        yesNo(column.autoIncrement), yesNo(column.generated)));
            }
        }
        return result(TABLE + "COLUMN_NAME DATA_TYPE TYPE_NAME COLUMN_SIZE BUFFER_LENGTH DECIMAL_DIGITS NUM_PREC_RADIX NULLABLE "
                + "REMARKS COLUMN_DEF " + COLUMN_DETAILS + "IS_AUTOINCREMENT IS_GENERATEDCOLUMN", rows);
    }

    private static String yesNo(boolean value) {
        return value ? "YES" : "NO";
    }

    @Override
    public ResultSet getPrimaryKeys(String catalog, String schema, String name) throws SQLException {
        Table table = existing(name);
        List<Object[]> rows = new ArrayList<>();
        for (Table.Column column : table.columns()) {
            if (column.keyPosition > 0) rows.add(row(null, null, name, column.name, column.keyPosition, table.primaryKeyName()));
        }
        rows.sort(by(3));
        return result(TABLE + "COLUMN_NAME KEY_SEQ PK_NAME", rows);
    }

    @Override
    public ResultSet getImportedKeys(String catalog, String schema, String table) throws SQLException {
        return getCrossReference(catalog, schema, null, catalog, schema, required(table));
    }

    @Override
    public ResultSet getExportedKeys(String catalog, String schema, String table) throws SQLException {
        existing(table);
        return getCrossReference(catalog, schema, table, catalog, schema, null);
    }

    @Override
    public ResultSet getCrossReference(
            String parentCatalog, String parentSchema, String parent, String catalog, String schema, String child) throws SQLException {
        List<Object[]> children = child != null
                ? List.<Object[]>of(row(child))
                : connection.query("SELECT name FROM sqlite_schema WHERE type = 'table' AND instr(upper(sql), 'REFERENCES')");
        List<Object[]> rows = new ArrayList<>();
        for (Object[] found : children) {
            String name = (String) found[0];
            Table source = new Table(connection, name);
            // The columns are id, seq, table, from, to, on_update and on_delete.
            for (Object[] key : connection.query("PRAGMA foreign_key_list(" + Sql.quote(name) + ")")) {
                if (parent != null && !parent.equalsIgnoreCase((String) key[2])) continue;
                Table target = new Table(connection, (String) key[2]);
                long position = (Long) key[1] + 1;
                rows.add(row(
                        parentCatalog, parentSchema, key[2], key[4] != null ? key[4] : target.keyColumn(position),
                        catalog, schema, name, key[3], position, RULES.get(key[5]), RULES.get(key[6]),
                        source.foreignKeyName((Long) key[0]), Objects.toString(target.primaryKeyName(), ""),
                        importedKeyInitiallyDeferred));
            }
        }
        rows.sort(by(child == null ? 6 : 2).thenComparing(row -> (Long) row[8]));
        return result("PKTABLE_CAT PKTABLE_SCHEM PKTABLE_NAME PKCOLUMN_NAME FKTABLE_CAT FKTABLE_SCHEM FKTABLE_NAME FKCOLUMN_NAME "
                + "KEY_SEQ UPDATE_RULE DELETE_RULE FK_NAME PK_NAME DEFERRABILITY", rows);
    }

    /** Like sqlite-jdbc, this ignores {@code unique}. */
    @Override
    public ResultSet getIndexInfo(String catalog, String schema, String table, boolean unique, boolean approximate) throws SQLException {
        List<Object[]> rows = new ArrayList<>();
        for (Object[] index : connection.query("PRAGMA index_list(" + Sql.quote(Objects.toString(table, "")) + ")")) {
            for (Object[] column : connection.query("PRAGMA index_info(" + Sql.quote((String) index[1]) + ")")) {
                long position = (Long) column[0] + 1;
                rows.add(row(null, null, table, 1 - (Long) index[2], null, index[1], tableIndexOther, position, column[2], null, 0, 0));
            }
        }
        return result(TABLE + "NON_UNIQUE INDEX_QUALIFIER INDEX_NAME TYPE ORDINAL_POSITION COLUMN_NAME ASC_OR_DESC "
                + "CARDINALITY PAGES FILTER_CONDITION", rows);
    }

    @Override
    public ResultSet getTypeInfo() throws SQLException {
        List<Object[]> rows = new ArrayList<>();
        for (JDBCType type : List.of(JDBCType.NULL, JDBCType.INTEGER, JDBCType.REAL, JDBCType.VARCHAR, JDBCType.BLOB)) {
            boolean text = type == JDBCType.VARCHAR;
            boolean integer = type == JDBCType.INTEGER;
            rows.add(row(
                    text ? "TEXT" : type.getName(), type.getVendorTypeNumber(), 0, null, null, null, typeNullable, text ? 1 : 0,
                    typeSearchable, integer || type == JDBCType.REAL ? 0 : 1, 0, integer ? 1 : 0, null, 0, 0, 0, 0, 10));
        }
        return result("TYPE_NAME DATA_TYPE PRECISION LITERAL_PREFIX LITERAL_SUFFIX CREATE_PARAMS NULLABLE CASE_SENSITIVE "
                + "SEARCHABLE UNSIGNED_ATTRIBUTE FIXED_PREC_SCALE AUTO_INCREMENT LOCAL_TYPE_NAME MINIMUM_SCALE MAXIMUM_SCALE "
                + "SQL_DATA_TYPE SQL_DATETIME_SUB NUM_PREC_RADIX", rows);
    }

    @Override
    public String getDatabaseProductVersion() throws SQLException {
        if (sqliteVersion == null) sqliteVersion = (String) connection.query("SELECT sqlite_version()").get(0)[0];
        return sqliteVersion;
    }

    @Override public int getDatabaseMajorVersion() throws SQLException {
        return QuorumliteDriver.versionPart(getDatabaseProductVersion(), 0);
    }
    @Override public int getDatabaseMinorVersion() throws SQLException {
        return QuorumliteDriver.versionPart(getDatabaseProductVersion(), 1);
    }
    @Override public Connection getConnection() { return connection; }
    @Override public String getURL() { return connection.settings.reportedUrl; }
    @Override public boolean isReadOnly() { return connection.isReadOnly(); }

    @Override public ResultSet getCatalogs() throws SQLException { return empty("TABLE_CAT"); }
    @Override public ResultSet getSchemas() throws SQLException { return empty("TABLE_SCHEM TABLE_CATALOG"); }
    @Override public ResultSet getSchemas(String catalog, String schema) throws SQLException { return getSchemas(); }
    @Override public ResultSet getProcedures(String catalog, String schema, String name) throws SQLException {
        return empty(PROCEDURE + "UNDEF1 UNDEF2 UNDEF3 REMARKS PROCEDURE_TYPE");
    }
    @Override public ResultSet getProcedureColumns(String catalog, String schema, String name, String column) throws SQLException {
        return empty(PROCEDURE + "COLUMN_NAME COLUMN_TYPE DATA_TYPE TYPE_NAME PRECISION LENGTH SCALE RADIX NULLABLE REMARKS");
    }
    @Override public ResultSet getVersionColumns(String catalog, String schema, String table) throws SQLException {
        return empty("SCOPE COLUMN_NAME DATA_TYPE TYPE_NAME COLUMN_SIZE BUFFER_LENGTH DECIMAL_DIGITS PSEUDO_COLUMN");
    }
    @Override public ResultSet getBestRowIdentifier(String catalog, String schema, String table, int scope, boolean nullable) throws SQLException {
        return getVersionColumns(catalog, schema, table);
    }
    @Override public ResultSet getColumnPrivileges(String catalog, String schema, String table, String column) throws SQLException {
        return empty(TABLE + "COLUMN_NAME " + PRIVILEGE);
    }
    @Override public ResultSet getTablePrivileges(String catalog, String schema, String table) throws SQLException {
        return empty(TABLE + PRIVILEGE);
    }
    @Override public ResultSet getSuperTables(String catalog, String schema, String table) throws SQLException {
        return empty(TABLE + "SUPERTABLE_NAME");
    }
    @Override public ResultSet getSuperTypes(String catalog, String schema, String type) throws SQLException {
        return empty(TYPE + "SUPERTYPE_CAT SUPERTYPE_SCHEM SUPERTYPE_NAME");
    }
    @Override public ResultSet getUDTs(String catalog, String schema, String name, int[] types) throws SQLException {
        return empty(TYPE + "CLASS_NAME DATA_TYPE REMARKS BASE_TYPE");
    }
    @Override public ResultSet getAttributes(String catalog, String schema, String type, String name) throws SQLException {
        return empty(TYPE + "ATTR_NAME DATA_TYPE ATTR_TYPE_NAME ATTR_SIZE DECIMAL_DIGITS NUM_PREC_RADIX NULLABLE REMARKS ATTR_DEF "
                + COLUMN_DETAILS);
    }

    @Override public ResultSet getClientInfoProperties() throws SQLException {
        throw Errors.unsupported("getClientInfoProperties");
    }
    @Override public ResultSet getFunctions(String catalog, String schema, String name) throws SQLException {
        throw Errors.unsupported("getFunctions");
    }
    @Override public ResultSet getFunctionColumns(String catalog, String schema, String name, String column) throws SQLException {
        throw Errors.unsupported("getFunctionColumns");
    }
    @Override public ResultSet getPseudoColumns(String catalog, String schema, String table, String column) throws SQLException {
        throw Errors.unsupported("getPseudoColumns");
    }
}
