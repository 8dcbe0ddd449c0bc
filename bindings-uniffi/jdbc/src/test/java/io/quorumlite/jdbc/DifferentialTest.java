package io.quorumlite.jdbc;

import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.io.Reader;
import java.io.StringReader;
import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.Date;
import java.sql.ParameterMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Time;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.util.Arrays;
import java.util.Calendar;
import java.util.Comparator;
import java.util.List;
import java.util.Random;
import java.util.TimeZone;
import java.util.UUID;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Compares the driver with sqlite-jdbc: random call sequences, and each method of the interfaces by reflection. */
class DifferentialTest {
    private static final String SCHEMA = String.join(";",
            "CREATE TABLE p(id INTEGER PRIMARY KEY AUTOINCREMENT, n VARCHAR(20) NOT NULL UNIQUE DEFAULT 'x', v)",
            "CREATE TABLE c(id INTEGER PRIMARY KEY, p REFERENCES p(id) ON DELETE CASCADE, d DECIMAL(10, 2) CHECK (d <> 3))",
            "CREATE TABLE late(p REFERENCES p(id) DEFERRABLE INITIALLY DEFERRED)",
            "CREATE TABLE log(n)",
            "CREATE TRIGGER logged AFTER UPDATE ON p BEGIN INSERT INTO log VALUES (new.n); END",
            "INSERT INTO p(n) VALUES (1), (2)");
    private static final List<String> WRITES = List.of(
            "INSERT INTO p(n, v) VALUES (?, ?)",
            "insert or ignore into p(n) values (?), (?);",
            "  REPLACE INTO p(n, v) VALUES (?, \"quoted\")",
            "INSERT INTO p(n) VALUES (?) ON CONFLICT(n) DO UPDATE SET v = ?",
            "WITH w(x) AS (SELECT ?) INSERT INTO log SELECT x FROM w",
            "INSERT INTO c(p, d) VALUES (?, ?)",
            "INSERT INTO late VALUES (?)",
            "INSERT INTO log VALUES (?); INSERT INTO log VALUES (last_insert_rowid())",
            "UPDATE p SET v = ? WHERE id > ?",
            "DELETE FROM p WHERE id = ?",
            "DELETE FROM log ORDER BY rowid LIMIT 1");
    private static final List<String> QUERIES = List.of(
            "SELECT * FROM p WHERE id > ? ORDER BY id",
            "SELECT count(*) AS n, ? AS v FROM log",
            "SELECT p.id, d FROM p LEFT JOIN c ON c.p = p.id ORDER BY 1, 2",
            "PRAGMA foreign_keys",
            "PRAGMA user_version",
            "SELECT * FROM missing");
    private static final List<String> OTHERS = List.of(
            "INSERT INTO p(n) VALUES (?) RETURNING id, n",
            "CREATE INDEX IF NOT EXISTS by_v ON p(v)",
            "DROP INDEX by_v",
            "ALTER TABLE c ADD COLUMN e NOT NULL DEFAULT 1",
            "PRAGMA user_version = 4",
            "SELEC");
    private static final List<String> LITERALS = List.of(
            "NULL", "0", "-1", "200", "70000", "4294967296", "1700000000123", "0.5", "2460000.75", "''", "'12'", "' 1.5x'",
            "'true'", "'é😀'", "'2020-01-02'", "'03:04:05'", "'2020-01-02 03:04:05'", "'2020-07-02 03:04:05.678'",
            "'2020-01-02T03:04:05'", "x''", "x'3132'");
    private static final Calendar CALENDAR = Calendar.getInstance(TimeZone.getTimeZone("GMT+5"));
    private static final List<Object> VALUES = Arrays.asList(
            null, true, (byte) 1, (short) 2, 3, Long.MIN_VALUE, 1.1f, 2.5, Double.NaN, Double.NEGATIVE_INFINITY, 'c', "", "é😀\0.",
            new byte[0], new byte[] {0, -1}, new BigDecimal("1E+3"), new Date(1700000000123L), new Time(-1500),
            new Timestamp(1690000000123L), new java.util.Date(7), LocalDate.of(2020, 1, 2), LocalDateTime.of(2020, 1, 2, 3, 4),
            Instant.EPOCH, new UUID(1, 2));

    static Stream<Integer> seeds() {
        return Stream.iterate(0, seed -> seed + 1).limit(Integer.getInteger("quorumlite.seeds", 12));
    }

    @ParameterizedTest
    @MethodSource("seeds")
    void sequences(int seed) throws Exception {
        var random = new Random(seed);
        var options = List.of("", "foreign_keys=on", "foreign_keys=true&transaction_mode=IMMEDIATE", "jdbc.get_generated_keys=false");
        try (var both = new Comparison(options.get(seed % options.size()), SCHEMA)) {
            for (int step = 0; step < 60 && !both.hasFailed(); step++) {
                int kind = random.nextInt(8);
                if (kind < 2) transaction(both, random);
                else if (kind < 4) plain(both, random);
                else if (kind < 6) prepared(both, random);
                else if (kind < 7) batch(both, random);
                else cursor(both, random);
            }
            for (String table : List.of("p", "c", "late", "log")) {
                both.check("content of " + table, s -> s.connection.createStatement().executeQuery("SELECT * FROM " + table));
            }
        }
    }

    private static void transaction(Comparison both, Random random) {
        int kind = random.nextInt(8);
        var names = List.of("commit", "rollback", "autoCommit", "rollback to", "release", "savepoint", "manual", "manual");
        both.check(names.get(kind), s -> {
            Connection c = s.connection;
            if (kind == 0) c.commit();
            if (kind == 1) c.rollback();
            if (kind == 2) {
                // A commit that fails inside setAutoCommit is tested in DriverTest.
                if (!c.getAutoCommit()) c.commit();
                c.setAutoCommit(true);
            }
            if (kind == 3 && !s.savepoints.isEmpty()) c.rollback(s.savepoints.get(0));
            if (kind == 4 && !s.savepoints.isEmpty()) c.releaseSavepoint(s.savepoints.remove(0));
            if (kind >= 5) c.setAutoCommit(false);
            if (kind == 5) s.savepoints.add(0, c.setSavepoint());
            return c.getAutoCommit();
        });
    }

    private static void plain(Comparison both, Random random) {
        String sql = withLiterals(anySql(random), random);
        String method = pick(random, List.of("execute", "executeUpdate", "executeQuery"));
        String name = "Statement." + method + " " + sql;
        if (both.check(name, s -> Statement.class.getMethod(method, String.class).invoke(renew(s), sql))) {
            outcome(both, name, method, s -> s.statement);
        }
    }

    private static void prepared(Comparison both, Random random) {
        String sql = anySql(random);
        if (!both.check("prepare " + sql, s -> s.prepared = s.connection.prepareStatement(sql))) return;
        for (int runs = 1 + random.nextInt(3); runs > 0; runs--) {
            bind(both, random, sql);
            String method = pick(random, List.of("execute", "executeUpdate", "executeQuery"));
            String name = "PreparedStatement." + method + " " + sql;
            if (!both.check(name, s -> PreparedStatement.class.getMethod(method).invoke(s.prepared))) break;
            outcome(both, name, method, s -> s.prepared);
        }
        invoke(both, PreparedStatement.class, "close", s -> s.prepared);
    }

    private static void outcome(Comparison both, String name, String method, Function<Comparison.Side, Statement> statement) {
        if (!method.equals("executeQuery")) both.check("getUpdateCount after " + name, s -> statement.apply(s).getUpdateCount());
        if (method.equals("execute")) both.check("getResultSet after " + name, s -> statement.apply(s).getResultSet());
        both.check("getGeneratedKeys after " + name, s -> {
            try (ResultSet keys = statement.apply(s).getGeneratedKeys()) {
                return keys.next() ? keys.getObject("last_insert_rowid()") : null;
            }
        });
        both.check("getMoreResults after " + name, s -> statement.apply(s).getMoreResults() + " " + statement.apply(s).getUpdateCount());
    }

    private static void batch(Comparison both, Random random) {
        String sql = pick(random, WRITES);
        int size = random.nextInt(5);
        if (random.nextBoolean()) {
            var items = Stream.generate(() -> withLiterals(pick(random, WRITES), random)).limit(size).collect(Collectors.toList());
            both.check("Statement.executeBatch " + items, s -> {
                renew(s);
                for (String item : items) s.statement.addBatch(item);
                return s.statement.executeBatch();
            });
            return;
        }
        both.check("prepare " + sql, s -> s.prepared = s.connection.prepareStatement(sql));
        for (int i = 0; i < size; i++) {
            bind(both, random, sql);
            invoke(both, PreparedStatement.class, "addBatch", s -> s.prepared);
        }
        both.check("PreparedStatement.executeBatch " + sql, s -> s.prepared.executeBatch());
        invoke(both, PreparedStatement.class, "close", s -> s.prepared);
    }

    private static void cursor(Comparison both, Random random) {
        String sql = withLiterals(pick(random, QUERIES), random);
        int maxRows = random.nextInt(4) == 0 ? 2 : 0;
        boolean opened = both.check("open " + sql + ", at most " + maxRows, s -> {
            renew(s).setMaxRows(maxRows);
            s.result = s.statement.executeQuery(sql);
            return null;
        });
        if (!opened) return;
        var moves = List.of("next", "next", "next", "getRow", "isBeforeFirst", "isFirst", "isAfterLast", "isClosed");
        for (int i = 0; i < 10; i++) {
            int column = random.nextInt(4);
            if (maxRows == 0) both.check("getObject " + column, s -> Comparison.show(s.result.getObject(column)) + s.result.wasNull());
            invoke(both, ResultSet.class, maxRows == 0 ? pick(random, moves) : "next", s -> s.result);
        }
        for (String method : List.of("close", "isClosed", "next")) invoke(both, ResultSet.class, method, s -> s.result);
    }

    private static void bind(Comparison both, Random random, String sql) {
        if (random.nextInt(8) == 0) invoke(both, PreparedStatement.class, "clearParameters", s -> s.prepared);
        for (int i = 1; i < sql.split("\\?", -1).length; i++) {
            int index = i;
            Object value = random.nextBoolean() ? (Object) random.nextInt(6) : pick(random, VALUES);
            if (random.nextInt(8) == 0) continue;
            both.check("setObject " + index + " " + value, s -> {
                s.prepared.setObject(index, value);
                return null;
            });
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "date_precision=seconds", "date_class=REAL", "date_class=text", "date_class=text&date_string_format=yyyy-MM-dd"})
    void values(String options) throws Exception {
        try (var both = new Comparison(options, SCHEMA)) {
            both.check("prepare", s -> s.prepared = s.connection.prepareStatement("SELECT ?"));
            for (Method setter : methods(PreparedStatement.class, "set.*")) {
                Class<?> type = java.lang.invoke.MethodType.methodType(setter.getParameterTypes()[1]).wrap().returnType();
                for (Object value : VALUES) {
                    if (value != null && !type.isInstance(value)) continue;
                    both.check(setter.getName() + " " + Comparison.show(value), s -> {
                        Object[] arguments = arguments(setter, "text");
                        if (value != null) arguments[1] = value;
                        setter.invoke(s.prepared, arguments);
                        return s.prepared.getParameterMetaData().getParameterTypeName(1) + Comparison.show(s.prepared.executeQuery());
                    });
                }
            }
            for (String literal : LITERALS) {
                String sql = "SELECT " + literal + " AS a";
                both.check("select", s -> (s.result = renew(s).executeQuery(sql)).next());
                // sqlite-jdbc's getters can change a value's type, so it runs the query for each.
                Comparison.Call row = s -> s.result instanceof JdbcResultSet ? s.result : renew(s).executeQuery(sql);
                for (Method getter : methods(ResultSet.class, "get.*")) {
                    if (getter.getParameterCount() == 0) continue;
                    both.check(getter.getName() + "/" + getter.getParameterCount() + " of " + literal, s -> getter.invoke(row.on(s), arguments(getter, "A")));
                }
                for (Class<?> type : List.of(
                        String.class, Boolean.class, Short.class, Integer.class, Long.class, Float.class, Double.class, byte[].class,
                        BigDecimal.class, Timestamp.class, LocalDate.class, LocalTime.class, LocalDateTime.class, Instant.class)) {
                    both.check("getObject " + type.getSimpleName() + " of " + literal, s -> ((ResultSet) row.on(s)).getObject(1, type));
                }
            }
        }
    }

    @Test
    void columnTypes() throws Exception {
        String types = ";int;INTEGER NOT NULL DEFAULT 1;BOOLEAN;TINYINT;INT2;BIGINT;UNSIGNED BIG INT;DATE;DATETIME;TIME;DECIMAL(5,2);"
                + "DOUBLE PRECISION;NUMERIC;REAL;FLOAT;NCHAR(2);CLOB;varchar(3);TEXT;BINARY;BLOB;UUID";
        try (var both = new Comparison("", SCHEMA)) {
            for (String type : types.split(";")) {
                both.check("create", s -> renew(s).executeUpdate("DROP TABLE IF EXISTS t; CREATE TABLE t(a " + type + ");"
                        + "REPLACE INTO t VALUES (NULL), (1), (5000000000), (1.5), ('a'), (x'00')"));
                both.check("getColumns " + type, s -> s.connection.getMetaData().getColumns(null, null, "t", null));
                both.check("select", s -> (s.result = renew(s).executeQuery("SELECT a FROM t")) != null);
                for (int row = 0; row < 7; row++) {
                    invoke(both, ResultSet.class, "next", s -> s.result);
                    sweep(both, ResultSetMetaData.class, ".*", type + " in row " + row, s -> s.result.getMetaData());
                }
            }
            for (String column : List.of("id", "id AS alias", "n AS alias", "count(*)", "cast(id as text)", "cast(id as bigint) AS alias")) {
                String sql = "SELECT " + column + " FROM p";
                sweep(both, ResultSetMetaData.class, ".*", column, s -> renew(s).executeQuery(sql).getMetaData());
                sweep(both, ResultSetMetaData.class, ".*", "prepared " + column, s -> s.connection.prepareStatement(sql).getMetaData());
            }
        }
    }

    @Test
    void schema() throws Exception {
        String schema = String.join(";", SCHEMA,
                "CREATE TABLE k(a TEXT, b INT, g AS (b + 1), CONSTRAINT pk_k PRIMARY KEY(b, a)) WITHOUT ROWID",
                "CREATE TABLE \"Two words\"(a, b, p, CONSTRAINT to_k FOREIGN KEY(b, a) REFERENCES k(b, a) ON UPDATE SET NULL,"
                        + " CONSTRAINT \"to_p\" FOREIGN KEY(p) REFERENCES p(id) ON DELETE RESTRICT)",
                "CREATE TABLE a_b(c REFERENCES c)",
                "CREATE INDEX partial ON k(a DESC, b + 1) WHERE a > 1",
                "CREATE UNIQUE INDEX by_b ON k(b)",
                "CREATE VIEW v AS SELECT id, n FROM p",
                "CREATE TEMP TABLE scratch(a)");
        try (var both = new Comparison("", schema)) {
            both.check("fts", s -> renew(s).execute("CREATE VIRTUAL TABLE search USING fts5(a)"));
            sweep(both, DatabaseMetaData.class, ".*", null, s -> s.connection.getMetaData());
            both.check("begin", s -> renew(s).executeUpdate("BEGIN; CREATE TABLE uncommitted(a PRIMARY KEY REFERENCES p(id))"));
            for (String name : Arrays.asList("p", "P", "c", "k", "Two words", "v", "a_b", "a\\_b", "uncommitted", "_", "%", "", null)) {
                for (Method method : methods(DatabaseMetaData.class, "get(Tables|Columns|.*Keys|IndexInfo)")) {
                    Object[] arguments = arguments(method, null);
                    arguments[2] = name;
                    both.check(method.getName() + " " + name, s -> method.invoke(s.connection.getMetaData(), arguments));
                }
            }
            both.check("getCrossReference", s -> s.connection.getMetaData().getCrossReference(null, null, "p", null, null, "c"));
            both.check("getTables views", s -> s.connection.getMetaData().getTables("", "", "%", new String[] {"view", "INDEX"}));
            both.check("getColumns I%", s -> s.connection.getMetaData().getColumns("", "", "%", "I%"));
        }
    }

    @Test
    void otherMethods() throws Exception {
        try (var both = new Comparison("", SCHEMA)) {
            sweep(both, Statement.class, "(?!cancel).*", "SELECT 1", DifferentialTest::renew);
            sweep(both, Statement.class, "(?!cancel).*", "SELECT 2", s -> s.connection.prepareStatement("DELETE FROM log"));
            sweep(both, ParameterMetaData.class, ".*", "", s -> {
                s.prepared = s.connection.prepareStatement("SELECT :a, ?3, :a");
                s.prepared.setNull(1, Types.INTEGER);
                return s.prepared.getParameterMetaData();
            });
            sweep(both, ResultSet.class, "(?!getMetaData).*", "id", s -> renew(s).executeQuery("SELECT id FROM p"));
            sweep(both, Connection.class, "(?!close).*", "name", s -> s.connection);
        }
    }

    /** Calls the methods whose names match, with {@code text} for each string. */
    private static void sweep(Comparison both, Class<?> type, String names, String text, Comparison.Call target) {
        for (Method method : methods(type, names)) {
            both.check(type.getSimpleName() + "." + method.getName() + " " + text, s -> method.invoke(target.on(s), arguments(method, text)));
        }
    }

    private static void invoke(Comparison both, Class<?> type, String method, Comparison.Call target) {
        both.check(type.getSimpleName() + "." + method, s -> type.getMethod(method).invoke(target.on(s)));
    }

    private static List<Method> methods(Class<?> type, String names) {
        return Stream.of(type.getDeclaredMethods())
                .filter(method -> method.getName().matches(names) && java.lang.reflect.Modifier.isPublic(method.getModifiers()))
                .sorted(Comparator.comparing(Method::getName).thenComparing(Method::toString))
                .collect(Collectors.toList());
    }

    private static Object[] arguments(Method method, String text) {
        return Stream.of(method.getParameterTypes()).map(type -> {
            if (type == boolean.class) return true;
            if (type.isPrimitive()) return (byte) 1;
            if (type == Calendar.class) return CALENDAR.clone();
            if (type == InputStream.class) return new ByteArrayInputStream(new byte[] {65, 66});
            if (type == Reader.class) return new StringReader("ab");
            return type == String.class ? text : null;
        }).toArray();
    }

    private static Statement renew(Comparison.Side side) throws SQLException {
        side.statement.close();
        side.statement = side.connection.createStatement();
        return side.statement;
    }

    private static String anySql(Random random) {
        return pick(random, pick(random, List.of(WRITES, WRITES, QUERIES, OTHERS)));
    }

    private static String withLiterals(String sql, Random random) {
        return Pattern.compile("\\?").matcher(sql).replaceAll(m -> random.nextBoolean() ? "" + random.nextInt(6) : pick(random, LITERALS));
    }

    private static <T> T pick(Random random, List<T> choices) {
        return choices.get(random.nextInt(choices.size()));
    }
}
