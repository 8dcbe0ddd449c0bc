package io.quorumlite.jdbc;

import java.sql.JDBCType;
import java.sql.Types;
import java.util.Arrays;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A column's declared type, such as {@code DECIMAL(10, 2)}, and the JDBC types that sqlite-jdbc derives from it. */
final class DeclaredType {
    private static final Pattern SIZE = Pattern.compile("\\(\\s*(\\d{1,9})\\s*(?:,\\s*(\\d{1,9})\\s*)?\\)");

    /** In upper case, without the size. */
    final String name;
    /** 0 if not declared, like the scale. */
    final int precision;
    final int scale;

    DeclaredType(String declared) {
        int open = declared.indexOf('(');
        name = (open < 0 ? declared : declared.substring(0, open)).trim().toUpperCase(Locale.ROOT);
        Matcher size = open < 0 ? null : SIZE.matcher(declared);
        boolean sized = size != null && size.find();
        precision = sized ? Integer.parseInt(size.group(1)) : 0;
        scale = sized && size.group(2) != null ? Integer.parseInt(size.group(2)) : 0;
    }

    boolean isText() {
        return mentions("CHAR", "CLOB", "TEXT", "BLOB");
    }

    /** The type of a table's column. */
    int ofColumn() {
        if (mentions("INT", "BOOL")) return Types.INTEGER;
        return !isText() && mentions("REAL", "FLOA", "DOUB", "DEC", "NUM") ? Types.FLOAT : Types.VARCHAR;
    }

    /** The type of a result's column: the declared one if it suits the value, and otherwise the value's own. */
    int ofValue(Object value) {
        int declared = declared();
        if (value == null) return declared == Types.OTHER ? Types.NUMERIC : declared;
        if (value instanceof byte[]) return oneOf(declared, Types.BLOB, Types.BINARY);
        if (value instanceof Double) return oneOf(declared, Types.FLOAT, Types.DECIMAL, Types.DOUBLE, Types.NUMERIC, Types.REAL);
        if (value instanceof String) return oneOf(declared, Types.VARCHAR, Types.CHAR, Types.CLOB, Types.DATE, Types.TIMESTAMP);
        return oneOf(declared, value instanceof Long ? Types.BIGINT : Types.INTEGER,
                Types.BOOLEAN, Types.TINYINT, Types.SMALLINT, Types.BIGINT, Types.DATE, Types.TIMESTAMP);
    }

    private static int oneOf(int declared, int fallback, int... suitable) {
        for (int type : suitable) {
            if (type == declared) return type;
        }
        return fallback;
    }

    private boolean mentions(String... parts) {
        return Arrays.stream(parts).anyMatch(name::contains);
    }

    private int declared() {
        switch (name) {
            case "INT": case "MEDIUMINT": return Types.INTEGER;
            case "INT2": return Types.SMALLINT;
            case "INT8": case "UNSIGNED BIG INT": return Types.BIGINT;
            case "DATETIME": return Types.TIMESTAMP;
            case "DOUBLE PRECISION": return Types.DOUBLE;
            case "CHARACTER": case "NCHAR": case "NATIVE CHARACTER": return Types.CHAR;
            case "TEXT": case "NVARCHAR": case "VARYING CHARACTER": return Types.VARCHAR;
            case "BIGINT": case "BINARY": case "BLOB": case "BOOLEAN": case "CHAR": case "CLOB": case "DATE":
            case "DECIMAL": case "DOUBLE": case "FLOAT": case "INTEGER": case "NUMERIC": case "REAL":
            case "SMALLINT": case "TIMESTAMP": case "TINYINT": case "VARCHAR":
                return JDBCType.valueOf(name).getVendorTypeNumber();
            default: return Types.OTHER;
        }
    }
}
