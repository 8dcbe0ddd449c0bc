package bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;

/** The table and the statements of all benchmarks. */
final class Data {
    static final int ROWS = 10_000;
    static final String POINT = "SELECT id, name, score FROM items WHERE id = ?";
    static final String SCAN = "SELECT id, name, score FROM items";
    static final String UPDATE = "UPDATE items SET score = score + 1 WHERE id = ?";
    static final int INSERTS = 2000;
    static final String INSERT = "INSERT INTO added(name, score) VALUES ('item', ?)";
    /** Begins each transaction of inserts, so that the table does not grow. */
    static final String CLEAR = "DELETE FROM added";

    private Data() {}

    /** Creates a database in the working directory, and returns its URL. Both drivers sync each commit. */
    static String create(String driver) throws IOException, SQLException {
        Path path = Files.createTempDirectory(Path.of("").toAbsolutePath(), driver).resolve("db");
        String url = "jdbc:" + driver + ":" + path + (driver.equals("sqlite") ? "?journal_mode=WAL&synchronous=FULL" : "");
        try (Connection connection = connect(url); Statement statement = connection.createStatement()) {
            statement.execute("CREATE TABLE items(id INTEGER PRIMARY KEY, name TEXT, score REAL)");
            statement.execute("CREATE TABLE added(id INTEGER PRIMARY KEY, name TEXT, score REAL)");
            statement.execute("WITH RECURSIVE c(x) AS (SELECT 0 UNION ALL SELECT x + 1 FROM c LIMIT " + ROWS + ") "
                    + "INSERT INTO items SELECT x, 'item number ' || x, x / 4.0 FROM c");
        }
        return url;
    }

    static Connection connect(String url) throws SQLException {
        Connection connection = DriverManager.getConnection(url);
        try (Statement statement = connection.createStatement()) {
            statement.execute("PRAGMA busy_timeout = 60000");
        }
        return connection;
    }

    /** Visits every row, in an order without locality. */
    static long nextId(long id) {
        return (id + 7919) % ROWS;
    }
}
