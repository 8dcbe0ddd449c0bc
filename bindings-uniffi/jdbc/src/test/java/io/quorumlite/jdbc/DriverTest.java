package io.quorumlite.jdbc;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.quorumlite.Node;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.sql.BatchUpdateException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.SQLIntegrityConstraintViolationException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLNonTransientException;
import java.sql.SQLSyntaxErrorException;
import java.sql.SQLTimeoutException;
import java.sql.SQLTransactionRollbackException;
import java.sql.SQLTransientException;
import java.sql.Statement;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** What the comparison with sqlite-jdbc cannot cover: options, concurrency, cancellation and failures. */
@Timeout(120)
class DriverTest {
    private static final String NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) ";
    private static final String ENDLESS = NUMBERS + "SELECT count(*) FROM n";

    private final String url = "jdbc:quorumlite:file:" + UUID.randomUUID() + "?mode=memory&cache=shared";
    private Connection db;
    private Statement statement;

    @BeforeEach
    void open() throws SQLException {
        db = new QuorumliteDataSource(url).getConnection();
        statement = db.createStatement();
        statement.execute("CREATE TABLE t(a INTEGER PRIMARY KEY, b REFERENCES t DEFERRABLE INITIALLY DEFERRED)");
    }

    @AfterEach
    void close() throws SQLException {
        db.close();
    }

    private static int count(Connection connection) throws SQLException {
        try (Statement query = connection.createStatement()) {
            return query.executeQuery("SELECT count(*) FROM t").getInt(1);
        }
    }

    private static void fails(Class<? extends SQLException> type, String state, Connection connection, String sql) {
        assertEquals(state, assertThrows(type, () -> connection.createStatement().execute(sql)).getSQLState());
    }

    @Test
    void errorsHaveStandardClassesAndStates() throws SQLException {
        fails(SQLIntegrityConstraintViolationException.class, "23505", db, "INSERT INTO t(a) VALUES (1), (1)");
        fails(SQLDataException.class, "22000", db, "INSERT INTO t(a) VALUES ('x')");
        fails(SQLSyntaxErrorException.class, "42000", db, "SELEC");
        fails(SQLFeatureNotSupportedException.class, "0A000", db, "ATTACH 'other' AS other");
        try (Connection reader = DriverManager.getConnection(url + "&open_mode=1")) {
            fails(SQLNonTransientException.class, "25006", reader, "DELETE FROM t");
        }
        db.close();
        assertFalse(db.isValid(0));
        fails(SQLNonTransientConnectionException.class, "08003", db, "SELECT 1");
    }

    @Test
    void invalidOptionsAreRejected() {
        for (String option : List.of("lisen=a:1", "date_class=blob", "open_mode=x", "date_string_format=qq")) {
            var e = assertThrows(SQLNonTransientConnectionException.class, () -> DriverManager.getConnection(url + "&" + option));
            assertTrue(e.getMessage().contains(option.split("=")[0]), e.getMessage());
        }
    }

    @Test
    void writersWaitOrConflict() throws SQLException {
        try (Connection other = DriverManager.getConnection(url + "&busy_timeout=20&transaction_mode=immediate")) {
            other.setAutoCommit(false);
            db.setAutoCommit(false);
            assertEquals(0, count(db));
            other.createStatement().execute("INSERT INTO t(a) VALUES (1)");
            other.commit();
            fails(SQLTransactionRollbackException.class, "40001", db, "INSERT INTO t(a) VALUES (2)");
            db.rollback();
            statement.execute("INSERT INTO t(a) VALUES (2)");
            fails(SQLTransientException.class, "HYT00", other, "SELECT 1");
            db.close();
            assertEquals(1, count(other));
        }
    }

    @Test
    void theRestOfARolledBackTransactionIsNotCommitted() throws SQLException {
        db.setAutoCommit(false);
        statement.execute("INSERT INTO t(a) VALUES (1)");
        fails(SQLException.class, "23505", db, "INSERT OR ROLLBACK INTO t(a) VALUES (1)");
        fails(SQLTransactionRollbackException.class, "40000", db, "INSERT INTO t(a) VALUES (2)");
        assertThrows(SQLTransactionRollbackException.class, db::commit);
        assertThrows(SQLTransactionRollbackException.class, db::commit);
        db.rollback();
        assertEquals(0, count(db));
    }

    @Test
    void autoCommitResumesAfterALostTransaction() throws SQLException {
        db.setAutoCommit(false);
        fails(SQLException.class, "23505", db, "INSERT OR ROLLBACK INTO t(a) VALUES (1), (1)");
        assertThrows(SQLTransactionRollbackException.class, () -> db.setAutoCommit(true));
        statement.execute("INSERT INTO t(a) VALUES (2)");
        try (Connection other = DriverManager.getConnection(url)) {
            assertEquals(1, count(other));
        }
    }

    @Test
    void aDeferredViolationKeepsTheTransaction() throws SQLException {
        statement.execute("PRAGMA foreign_keys = ON");
        db.setAutoCommit(false);
        statement.execute("INSERT INTO t VALUES (1, 2)");
        assertThrows(SQLIntegrityConstraintViolationException.class, () -> db.setAutoCommit(true));
        statement.execute("INSERT INTO t VALUES (2, 1)");
        db.commit();
        assertEquals(2, count(db));
    }

    @Test
    void aFailedBatchCountsTheAppliedRows() throws SQLException {
        PreparedStatement insert = db.prepareStatement("INSERT INTO t(a) VALUES (?)");
        for (int key : new int[] {1, 2, 1, 3}) {
            insert.setInt(1, key);
            insert.addBatch();
        }
        assertArrayEquals(new int[] {1, 1}, assertThrows(BatchUpdateException.class, insert::executeBatch).getUpdateCounts());
        assertEquals(2, count(db));
    }

    @Test
    void resultsAreStreamed() throws SQLException {
        ResultSet rows = statement.executeQuery(NUMBERS + "SELECT i, zeroblob(100000) FROM n");
        for (int i = 1; i <= 1000; i++) {
            assertTrue(rows.next());
            assertEquals(i, rows.getInt("i"));
        }
        statement.cancel();
        assertEquals("HY008", assertThrows(SQLException.class, rows::next).getSQLState());
    }

    @Test
    void aTimeoutAbortsTheTransaction() throws SQLException {
        db.setAutoCommit(false);
        statement.execute("INSERT INTO t(a) VALUES (1)");
        statement.setQueryTimeout(1);
        assertThrows(SQLTimeoutException.class, () -> statement.execute(ENDLESS));
        assertThrows(SQLException.class, db::commit);
        db.rollback();
        assertEquals(0, count(db));
    }

    @Test
    void cancelStopsOnlyItsOwnStatement() throws Exception {
        Statement other = db.createStatement();
        var query = new FutureTask<>(() -> assertThrows(SQLException.class, () -> statement.execute(ENDLESS)));
        new Thread(query).start();
        for (int i = 0; i < 10; i++, Thread.sleep(20)) other.cancel();
        assertFalse(query.isDone());
        for (; !query.isDone(); Thread.sleep(20)) statement.cancel();
        assertEquals("HY008", query.get().getSQLState());
        assertTrue(statement.execute("SELECT 1"));
    }

    @Test
    void filesMoveBetweenTheDrivers(@TempDir Path folder) throws SQLException {
        Path file = folder.resolve("a copy.db");
        statement.executeUpdate("backup to '" + file + "'");
        try (Connection plain = DriverManager.getConnection("jdbc:sqlite:" + file)) {
            plain.createStatement().execute("INSERT INTO t(a) VALUES (1)");
        }
        statement.executeUpdate("restore from '" + file + "'");
        assertEquals(1, count(db));
        var source = new QuorumliteDataSource("jdbc:quorumlite:" + folder.resolve("node") + "?exclusive=true");
        source.setProperty("import_file", file.toString());
        try (Connection imported = source.getConnection();
                Connection second = new QuorumliteDataSource(imported.unwrap(Node.class)).getConnection()) {
            assertEquals(1, count(second));
        }
    }

    @Test
    void namedParametersAreBoundByIndex() throws SQLException {
        PreparedStatement query = db.prepareStatement("SELECT :a || ?3 || :a");
        query.setString(1, "a");
        query.setString(3, "c");
        assertEquals("aca", query.executeQuery().getString(1));
    }

    @Test
    void anUnknownOutcomeDoesNotLookSafeToRetry(@TempDir Path folder) throws Exception {
        String address;
        try (var free = new ServerSocket(0)) {
            address = "127.0.0.1:" + free.getLocalPort();
        }
        String member = "jdbc:quorumlite:" + folder + "/%1$s?node_id=%1$s&exclusive=true&secret=hidden-text&timeout=4&listen=%2$s";
        try (Connection leader = DriverManager.getConnection(String.format(member, "n1", address))) {
            assertFalse(leader.getMetaData().getURL().contains("hidden"));
            leader.createStatement().execute("CREATE TABLE t(a)");
            leader.setAutoCommit(false);
            SQLException failure;
            // A leader that has already noticed the loss of its quorum proposes nothing. Only then is a retry safe.
            do {
                // With peers, the second member votes at once.
                try (Connection follower = DriverManager.getConnection(String.format(member, "n2", "127.0.0.1:0&peers=" + address))) {
                    leader.createStatement().execute("INSERT INTO t VALUES (1)");
                    assertEquals(0, count(follower));
                }
                failure = assertThrows(SQLException.class, leader::commit);
            } while (failure instanceof SQLTransientException);
            assertEquals("08007", assertInstanceOf(SQLNonTransientConnectionException.class, failure).getSQLState());
            assertEquals("08007", assertThrows(SQLException.class, leader::commit).getSQLState());
            leader.rollback();
            assertTrue(leader.isValid(1));
        }
    }
}
