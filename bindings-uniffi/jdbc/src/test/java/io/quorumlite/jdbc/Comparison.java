package io.quorumlite.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.io.IOException;
import java.io.InputStream;
import java.io.Reader;
import java.io.StringWriter;
import java.lang.reflect.InvocationTargetException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Clob;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.sql.Wrapper;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Calendar;
import java.util.List;
import java.util.StringJoiner;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Makes each call on sqlite-jdbc and on our driver, and collects the differences that differences.txt lacks. */
final class Comparison implements AutoCloseable {
    interface Call {
        Object on(Side side) throws Exception;
    }

    /** One driver's objects. */
    static final class Side {
        final Connection connection;
        final List<Savepoint> savepoints = new ArrayList<>();
        Statement statement;
        PreparedStatement prepared;
        ResultSet result;

        Side(String url) throws SQLException {
            connection = DriverManager.getConnection(url);
            statement = connection.createStatement();
        }
    }

    private final List<Pattern> known;
    private final List<String> unknown = new ArrayList<>();
    private final List<String> history = new ArrayList<>();
    private final Side theirs;
    private final Side ours;

    Comparison(String options, String schema) throws SQLException, IOException {
        known = Files.readAllLines(Path.of("differences.txt")).stream()
                .filter(line -> line.startsWith(" "))
                .map(line -> Pattern.compile(line.trim(), Pattern.DOTALL))
                .collect(Collectors.toList());
        history.add(options);
        theirs = new Side("jdbc:sqlite::memory:?" + options);
        ours = new Side("jdbc:quorumlite::memory:?" + options);
        assertEquals(theirs.statement.executeUpdate(schema), ours.statement.executeUpdate(schema));
    }

    /** Returns whether the call succeeded on both sides. */
    boolean check(String name, Call call) {
        String expected = outcome(call, theirs);
        String actual = outcome(call, ours);
        String line = name + " => " + expected + " <> " + actual;
        if (!expected.equals(actual) && known.stream().noneMatch(pattern -> pattern.matcher(line).matches())) unknown.add(line);
        if (unknown.isEmpty()) history.add(name);
        return !expected.startsWith("!") && !actual.startsWith("!");
    }

    boolean hasFailed() {
        return !unknown.isEmpty();
    }

    /** Errors are compared by their vendor code, and by the name of a violated constraint's code. */
    private static String outcome(Call call, Side side) {
        try {
            return show(call.on(side));
        } catch (Exception thrown) {
            Throwable e = thrown instanceof InvocationTargetException ? thrown.getCause() : thrown;
            if (!(e instanceof SQLException)) return "!unchecked " + e.getClass().getSimpleName();
            int code = ((SQLException) e).getErrorCode();
            if (code == 0 && e instanceof SQLFeatureNotSupportedException) return "!unsupported";
            return "!" + (code == 19 ? e.getMessage().split(" ")[0] : code);
        }
    }

    static String show(Object value) throws Exception {
        if (value == null) return "null";
        if (value instanceof ResultSet) return showRows((ResultSet) value);
        if (value instanceof InputStream) return show(((InputStream) value).readAllBytes());
        if (value instanceof Clob) return show(((Clob) value).getSubString(1, 100));
        if (value instanceof Reader) {
            var text = new StringWriter();
            ((Reader) value).transferTo(text);
            return show(text.toString());
        }
        if (value instanceof String) return "'" + value + "'";
        if (value instanceof Long) return value + "L";
        if (value instanceof java.util.Date) return value.getClass().getSimpleName() + ((java.util.Date) value).getTime();
        if (value instanceof Wrapper || value instanceof Savepoint || value instanceof Calendar) return "object";
        return value.getClass().isArray() ? Arrays.deepToString(new Object[] {value}) : value.toString();
    }

    private static String showRows(ResultSet rows) throws Exception {
        try (rows) {
            var text = new StringJoiner(" ");
            int count = rows.getMetaData().getColumnCount();
            for (int i = 1; i <= count; i++) text.add(rows.getMetaData().getColumnLabel(i));
            while (rows.next()) {
                text.add("/");
                for (int i = 1; i <= count; i++) text.add(show(rows.getObject(i)));
            }
            return text.toString();
        }
    }

    @Override
    public void close() throws SQLException {
        theirs.connection.close();
        ours.connection.close();
        List<String> recent = history.subList(Math.max(1, history.size() - 8), history.size());
        assertFalse(hasFailed(), () -> "with '" + history.get(0) + "', after " + recent + ":\n" + String.join("\n", unknown) + "\n");
    }
}
