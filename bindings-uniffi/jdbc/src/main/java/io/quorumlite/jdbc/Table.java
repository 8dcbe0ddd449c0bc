package io.quorumlite.jdbc;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** A table or view, read on demand from PRAGMAs and, for what they omit, from its CREATE statement. */
final class Table {
    static final class Column {
        final long position;
        final String name;
        final DeclaredType type;
        final boolean notNull;
        final Object defaultValue;
        /** From 1; 0 outside the primary key. */
        final long keyPosition;
        final boolean generated;
        boolean autoIncrement;

        /** Takes a row of {@code PRAGMA table_xinfo}. */
        private Column(Object[] row) {
            position = (Long) row[0] + 1;
            name = (String) row[1];
            type = new DeclaredType((String) row[2]);
            notNull = (Long) row[3] != 0;
            defaultValue = row[4];
            keyPosition = (Long) row[5];
            generated = (Long) row[6] >= 2;
        }
    }

    private final JdbcConnection connection;
    private final String name;
    private List<Column> columns;
    private List<String> tokens;

    Table(JdbcConnection connection, String name) {
        this.connection = connection;
        this.name = name;
    }

    /** Empty if the table does not exist. */
    List<Column> columns() throws SQLException {
        if (columns != null) return columns;
        List<Column> found = new ArrayList<>();
        for (Object[] row : connection.query("PRAGMA table_xinfo(" + Sql.quote(name) + ")")) {
            Column column = new Column(row);
            column.autoIncrement = column.keyPosition == 1 && tokens().stream().anyMatch("AUTOINCREMENT"::equalsIgnoreCase);
            found.add(column);
        }
        columns = found;
        return columns;
    }

    String keyColumn(long position) throws SQLException {
        return columns().stream().filter(column -> column.keyPosition == position).map(column -> column.name).findAny().orElse("");
    }

    /** Null if the key has no name. */
    String primaryKeyName() throws SQLException {
        for (int at = 0; at < tokens().size(); at++) {
            if (is(at, "PRIMARY")) return constraintName(at);
        }
        return null;
    }

    /** Empty if the key has no name. SQLite numbers foreign keys from the last to the first. */
    String foreignKeyName(long id) throws SQLException {
        long seen = 0;
        for (int at = tokens().size() - 1; at > 0; at--) {
            if (!is(at, "REFERENCES") || seen++ != id) continue;
            int foreign = tokens.subList(0, at).lastIndexOf("(") - 2;
            return Objects.toString(constraintName(is(at - 1, ")") && is(foreign, "FOREIGN") ? foreign : at), "");
        }
        return "";
    }

    private String constraintName(int start) {
        return is(start - 2, "CONSTRAINT") ? Sql.unquote(tokens.get(start - 1)) : null;
    }

    private boolean is(int at, String keyword) {
        return at >= 0 && tokens.get(at).equalsIgnoreCase(keyword);
    }

    private List<String> tokens() throws SQLException {
        if (tokens == null) {
            var rows = connection.query("SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE", name);
            tokens = rows.isEmpty() ? List.of() : Sql.tokens((String) rows.get(0)[0]);
        }
        return tokens;
    }
}
