package io.quorumlite.jdbc;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.sqlite.SQLiteErrorCode.SQLITE_BUSY;
import static org.sqlite.SQLiteErrorCode.SQLITE_CONSTRAINT_FOREIGNKEY;
import static org.sqlite.SQLiteErrorCode.SQLITE_CONSTRAINT_PRIMARYKEY;
import static org.sqlite.SQLiteErrorCode.SQLITE_READONLY;
import static org.sqlite.SQLiteErrorCode.UNKNOWN_ERROR;

import io.quorumlite.Database;
import io.quorumlite.Node;
import io.quorumlite.Rows;
import io.quorumlite.future.AsyncDatabase;
import io.quorumlite.future.AsyncLock;
import io.quorumlite.future.AsyncNode;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.Statement;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.sqlite.SQLiteConnection;
import org.sqlite.SQLiteErrorCode;
import org.sqlite.SQLiteException;

/** What this module adds to sqlite-jdbc: the node, the options, and recovery from failures. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class DriverTest {
    private final String url = "jdbc:quorumlite:file:" + UUID.randomUUID() + "?mode=memory&cache=shared";
    @TempDir Path folder;
    private Connection db;

    @BeforeEach
    void open() throws SQLException {
        db = new QuorumliteDataSource(url).getConnection();
        run(db, "CREATE TABLE t(a INTEGER PRIMARY KEY, b REFERENCES t)");
    }

    @AfterEach
    void close() throws SQLException {
        db.close();
    }

    private static void run(Connection connection, String script) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.executeUpdate(script);
        }
    }

    private static int count(Connection connection) throws SQLException {
        try (Statement query = connection.createStatement()) {
            return query.executeQuery("SELECT count(*) FROM t").getInt(1);
        }
    }

    private static void fails(SQLiteErrorCode code, Executable call) {
        assertEquals(code, assertThrows(SQLiteException.class, call).getResultCode());
    }

    /** docs/reference/compatibility.md#returning-and-failed-commits publishes this behavior of sqlite-jdbc. */
    @Test
    void onlyReadingAllReturnedRowsReportsAFailedCommit() throws SQLException {
        String insert = "INSERT INTO t VALUES (zeroblob(100000)) RETURNING 7";
        try (var small = DriverManager.getConnection("jdbc:quorumlite:" + folder + "?max_database_bytes=100000");
                var statement = small.createStatement()) {
            run(small, "CREATE TABLE t(a)");
            try (var rows = statement.executeQuery(insert)) {
                assertTrue(rows.next());
            }
            try (var rows = statement.executeQuery(insert)) {
                assertTrue(rows.next());
                fails(SQLiteErrorCode.SQLITE_FULL, rows::next);
            }
            assertEquals(0, count(small));
        }
    }

    @Test
    void itIsTheRealDriverAndTheNodeSeesItsCommits() throws Exception {
        assertInstanceOf(SQLiteConnection.class, db);
        var node = new AsyncNode(db.unwrap(Node.class));
        var results = new LinkedBlockingQueue<Rows>();
        var watch = node.watch(new io.quorumlite.Statement("SELECT a FROM t"), results::add);
        assertEquals(0, results.take().size());
        run(db, "ATTACH '" + folder.resolve("other.db") + "' AS other; CREATE TABLE other.source AS SELECT 6 AS n;"
                + "CREATE TEMP TABLE staged(n);"
                + "CREATE TEMP TRIGGER copy AFTER INSERT ON staged BEGIN INSERT INTO t(a) VALUES (new.n * 7); END");
        AsyncLock lock = node.lock("job").join();
        db.setAutoCommit(false);
        run(db, lock.getGuard() + "; INSERT INTO staged SELECT n FROM other.source");
        db.commit();
        assertEquals(42, node.query("SELECT a FROM t").join().getFirst().getLong(0));
        assertEquals(42, results.take().getFirst().getLong(0));
        watch.cancel(false);

        run(db, lock.getGuard() + "; DELETE FROM t");
        lock.close();
        assertThrows(SQLiteException.class, db::commit);
        db.rollback();
        assertTrue(assertThrows(SQLiteException.class, () -> run(db, lock.getGuard())).getMessage().contains("LOCK_LOST"));
        assertEquals(1, count(db));
    }

    @Test
    void aSourceUsesItsDatabase() throws SQLException {
        AsyncDatabase ann = new AsyncNode(db.unwrap(Node.class)).createDatabase("ann").join();
        try (Connection connection = new QuorumliteDataSource(ann.unwrap()).getConnection()) {
            run(connection, "CREATE TABLE t(a); INSERT INTO t VALUES (7)");
            assertEquals("ann", connection.unwrap(Database.class).getName());
        }
        assertEquals(7, ann.queryValue(Long.class, "SELECT a FROM t").join());
        assertEquals(0, count(db));
    }

    @Test
    void optionsReachTheDriverFromTheUrlAndFromSetters() throws SQLException {
        try (Connection checked = DriverManager.getConnection(url + "&foreign_keys=on&journal_mode=WAL")) {
            fails(SQLITE_CONSTRAINT_FOREIGNKEY, () -> run(checked, "INSERT INTO t VALUES (1, 2)"));
        }
        var source = new QuorumliteDataSource(url + "&busy_timeout=7");
        source.setReadOnly(true);
        try (SQLiteConnection reader = source.getConnection(null, null)) {
            assertEquals(7, reader.getBusyTimeout());
            fails(SQLITE_READONLY, () -> run(reader, "DELETE FROM t"));
        }
        for (String option : List.of("lisen=a:1", "date_class=blob", "open_mode=x", "mode=x", "timeout=x")) {
            assertThrows(SQLNonTransientConnectionException.class, () -> DriverManager.getConnection(url + "&" + option), option);
        }
    }

    @Test
    void aNodeInMemoryEndsWithItsLastConnection() throws SQLException {
        String shared = db.getMetaData().getURL();
        assertTrue(shared.startsWith("jdbc:sqlite:"), shared);
        Path file = Path.of(shared.substring("jdbc:sqlite:".length()));
        try (Connection second = DriverManager.getConnection(url); Connection own = DriverManager.getConnection("jdbc:quorumlite::memory:")) {
            assertNotEquals(shared, own.getMetaData().getURL());
            db.close();
            assertEquals(0, count(second));
            assertTrue(Files.exists(file));
        }
        assertFalse(Files.exists(file));
    }

    @Test
    void transactionsStayAtomicAfterARollbackByAnError() throws SQLException {
        db.setAutoCommit(false);
        fails(SQLITE_CONSTRAINT_PRIMARYKEY, () -> run(db, "INSERT OR ROLLBACK INTO t(a) VALUES (1), (1)"));
        assertThrows(SQLException.class, db::commit);
        for (int i = 0; i < 2; i++) {
            db.rollback();
            assertEquals(0, count(db));
            run(db, "INSERT INTO t(a) VALUES (2)");
        }
    }

    @Test
    void aFailedBeginIsNotMistakenForAnythingElse() throws SQLException {
        try (Connection other = DriverManager.getConnection(url + "&busy_timeout=20&transaction_mode=immediate")) {
            run(db, "BEGIN IMMEDIATE");
            fails(SQLITE_BUSY, () -> other.setAutoCommit(false));
            assertTrue(other.getAutoCommit());

            // This begins without the lock, so only the BEGIN after the commit needs it.
            var savepoint = other.setSavepoint();
            run(other, "CREATE TEMP TABLE kept(a)");
            other.commit();
            assertThrows(SQLException.class, () -> other.rollback(savepoint));
            run(other, "DROP TABLE kept");
            other.rollback();
            run(other, "DROP TABLE kept");
        }
    }

    @Test
    void filesMoveBetweenTheDrivers() throws SQLException {
        Path file = folder.resolve("a copy.db");
        run(db, "backup to '" + file + "'");
        try (Connection plain = DriverManager.getConnection("jdbc:sqlite:" + file)) {
            run(plain, "INSERT INTO t(a) VALUES (1)");
        }
        run(db, "restore from '" + file + "'");
        assertEquals(1, count(db));
        var source = new QuorumliteDataSource("jdbc:quorumlite:" + folder.resolve("a node%23") + "?exclusive=true");
        source.setProperty("import_file", file.toString());
        try (Connection imported = source.getConnection();
                Connection second = new QuorumliteDataSource(imported.unwrap(Node.class)).getConnection()) {
            assertEquals(1, count(second));
        }
    }

    @Test
    void anUnknownOutcomeDoesNotLookSafeToRetry() throws Exception {
        String address;
        try (var free = new ServerSocket(0)) {
            address = "127.0.0.1:" + free.getLocalPort();
        }
        String member = "jdbc:quorumlite:" + folder + "/%1$s?node_id=%1$s&exclusive=true&secret=hidden-text-of-a-test&timeout=4&listen=%2$s";
        try (Connection leader = DriverManager.getConnection(member.formatted("n1", address))) {
            assertFalse(leader.getMetaData().getURL().contains("hidden"));
            run(leader, "CREATE TABLE t(a)");
            leader.setAutoCommit(false);
            SQLiteException failure;
            // A leader that has already noticed the loss of its quorum proposes nothing. Only then is a retry safe.
            do {
                // With peers, the second member votes at once.
                try (Connection follower = DriverManager.getConnection(member.formatted("n2", "127.0.0.1:0&peers=" + address))) {
                    run(leader, "INSERT INTO t VALUES (1)");
                    assertEquals(0, count(follower));
                }
                failure = assertThrows(SQLiteException.class, leader::commit);
                assertThrows(SQLException.class, leader::commit);
                leader.rollback();
            } while (failure.getResultCode() != UNKNOWN_ERROR);
            assertTrue(failure.getMessage().startsWith(UNKNOWN_ERROR + ":25610 "), failure.getMessage());
            assertTrue(leader.isValid(1));
        }
    }
}
