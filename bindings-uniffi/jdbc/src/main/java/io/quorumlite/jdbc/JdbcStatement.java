package io.quorumlite.jdbc;

import io.quorumlite.blocking.Cursor;
import java.sql.BatchUpdateException;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLNonTransientException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** A statement. Only {@link #cancel} may be called while another thread uses it. */
public class JdbcStatement extends JdbcWrapper implements Statement {
    /** Runs one item of a batch, and returns its update count. */
    interface BatchStep<T> {
        long run(T item) throws SQLException;
    }

    final JdbcConnection connection;
    long timeoutMillis;
    long maxRows;
    Long generatedKey;
    volatile boolean cancelled;

    private final List<String> batch = new ArrayList<>();
    private JdbcResultSet result;
    private long updateCount = -1;
    private int fetchSize;
    private boolean closeOnCompletion;
    private boolean closed;

    JdbcStatement(JdbcConnection connection) {
        this.connection = connection;
    }

    final void checkOpen() throws SQLException {
        connection.checkOpen();
        if (closed) throw Errors.misuse("the statement is closed");
    }

    /** Called by each method that takes SQL. */
    void checkAcceptsSql() throws SQLException {
        checkOpen();
    }

    /** Discards the outcome of the previous execution. */
    final void reset() throws SQLException {
        checkOpen();
        discardResult();
        generatedKey = null;
        if (cancelled) cancelled = false;
    }

    final void discardResult() {
        if (result != null) result.release();
        result = null;
        updateCount = -1;
    }

    final void resultClosed(JdbcResultSet closedResult) {
        if (closeOnCompletion && closedResult == result) close();
    }

    /** Returns whether there is a result set. */
    final boolean run(Sql sql, Object[] parameters) throws SQLException {
        if (cancelled) throw Errors.cancelled();
        // The counters are read under the connection's lock, as threads may share the connection.
        result = connection.run(this, sql, () -> {
            var session = connection.session;
            Cursor cursor = session.execute(sql.text, parameters, timeoutMillis);
            if (sql.inserts && connection.settings.generatedKeys) generatedKey = session.getLastInsertRowid();
            if (cursor.getColumnCount() > 0) return new JdbcResultSet(this, new Rows.Streamed(cursor), sql.text, maxRows);
            cursor.close();
            updateCount = sql.changesRows() ? cursor.getRowsAffected() : 0;
            return null;
        });
        return result != null;
    }

    /** Runs the items in order, up to the first failure. */
    final <T> long[] runEach(List<T> items, BatchStep<T> step) throws SQLException {
        long[] counts = new long[items.size()];
        for (int i = 0; i < counts.length; i++) {
            try {
                counts[i] = step.run(items.get(i));
            } catch (SQLException e) {
                throw batchFailure(e, Arrays.copyOf(counts, i));
            } finally {
                discardResult();
                generatedKey = null;
            }
        }
        return counts;
    }

    static SQLException batchFailure(SQLException cause, long[] counts) {
        // Update counts would claim that the rest was not applied.
        if (Errors.OUTCOME_UNKNOWN.equals(cause.getSQLState())) return cause;
        var failure = new BatchUpdateException(cause.getMessage(), cause.getSQLState(), cause.getErrorCode(), counts, cause);
        failure.setNextException(cause);
        return failure;
    }

    private boolean runText(Sql sql) throws SQLException {
        if (!sql.verb.isEmpty() && !BackupCommand.run(connection, sql)) return run(sql, JdbcConnection.NO_PARAMETERS);
        updateCount = 0;
        return false;
    }

    @Override
    public boolean execute(String sql) throws SQLException {
        checkAcceptsSql();
        reset();
        return runText(Sql.first(sql));
    }

    @Override
    public ResultSet executeQuery(String sql) throws SQLException {
        if (!execute(sql)) throw noResultSet();
        return result;
    }

    /** Applications recognize sqlite-jdbc's error by its code, SQLITE_DONE. */
    private static SQLException noResultSet() {
        return new SQLNonTransientException("the statement does not return a ResultSet", "07005", 101);
    }

    /** Runs every statement of the text. As in sqlite-jdbc, the count includes the changes that triggers make. */
    @Override
    public long executeLargeUpdate(String script) throws SQLException {
        checkAcceptsSql();
        reset();
        synchronized (connection) {
            long before = connection.session.getTotalChanges();
            for (String sql : Sql.split(script)) {
                runText(new Sql(sql));
                discardResult();
            }
            updateCount = connection.session.getTotalChanges() - before;
        }
        return updateCount;
    }

    @Override
    public void addBatch(String sql) throws SQLException {
        checkAcceptsSql();
        batch.add(sql);
    }

    @Override
    public void clearBatch() {
        batch.clear();
    }

    @Override
    public long[] executeLargeBatch() throws SQLException {
        reset();
        try {
            return runEach(batch, sql -> {
                if (runText(Sql.first(sql))) throw Errors.misuse("a statement of the batch returns rows");
                return updateCount;
            });
        } finally {
            clearBatch();
        }
    }

    @Override
    public int[] executeBatch() throws SQLException {
        return Arrays.stream(executeLargeBatch()).mapToInt(count -> (int) count).toArray();
    }

    /** Returns the last inserted rowid after an INSERT, and no row otherwise. Use RETURNING for anything else. */
    @Override
    public ResultSet getGeneratedKeys() throws SQLException {
        checkOpen();
        List<Object[]> keys = generatedKey == null ? List.of() : List.<Object[]>of(new Object[] {generatedKey});
        return new JdbcResultSet(this, new Rows.Listed(List.of("last_insert_rowid()"), keys), null, 0);
    }

    @Override
    public ResultSet getResultSet() throws SQLException {
        checkOpen();
        return result;
    }

    @Override
    public long getLargeUpdateCount() throws SQLException {
        checkOpen();
        return updateCount;
    }

    @Override
    public boolean getMoreResults(int current) throws SQLException {
        checkOpen();
        if (current != CLOSE_CURRENT_RESULT) throw Errors.unsupported("more than one open result");
        discardResult();
        return false;
    }

    @Override
    public void cancel() {
        cancelled = true;
        connection.cancel(this);
    }

    @Override
    public void close() {
        closed = true;
        discardResult();
        clearBatch();
    }

    @Override
    public void setQueryTimeout(int seconds) throws SQLException {
        Errors.checkNotNegative(seconds);
        timeoutMillis = seconds * 1000L;
    }

    @Override
    public void setLargeMaxRows(long rows) throws SQLException {
        Errors.checkNotNegative(rows);
        maxRows = rows;
    }

    /** Has no effect: large results are always streamed. */
    @Override
    public void setFetchSize(int rows) throws SQLException {
        Errors.checkNotNegative(rows);
        fetchSize = rows;
    }

    @Override
    public void setFetchDirection(int direction) throws SQLException {
        if (direction < ResultSet.FETCH_FORWARD || direction > ResultSet.FETCH_UNKNOWN) {
            throw Errors.misuse("there is no fetch direction " + direction);
        }
    }

    @Override public boolean execute(String sql, int keys) throws SQLException { return execute(sql); }
    @Override public boolean execute(String sql, int[] keys) throws SQLException { return execute(sql); }
    @Override public boolean execute(String sql, String[] keys) throws SQLException { return execute(sql); }
    @Override public int executeUpdate(String sql) throws SQLException { return (int) executeLargeUpdate(sql); }
    @Override public int executeUpdate(String sql, int keys) throws SQLException { return executeUpdate(sql); }
    @Override public int executeUpdate(String sql, int[] keys) throws SQLException { return executeUpdate(sql); }
    @Override public int executeUpdate(String sql, String[] keys) throws SQLException { return executeUpdate(sql); }
    @Override public long executeLargeUpdate(String sql, int keys) throws SQLException { return executeLargeUpdate(sql); }
    @Override public long executeLargeUpdate(String sql, int[] keys) throws SQLException { return executeLargeUpdate(sql); }
    @Override public long executeLargeUpdate(String sql, String[] keys) throws SQLException { return executeLargeUpdate(sql); }
    @Override public int getUpdateCount() throws SQLException { return (int) getLargeUpdateCount(); }
    @Override public boolean getMoreResults() throws SQLException { return getMoreResults(CLOSE_CURRENT_RESULT); }
    @Override public Connection getConnection() { return connection; }
    @Override public boolean isClosed() { return closed || connection.isClosed(); }
    @Override public void closeOnCompletion() { closeOnCompletion = true; }
    @Override public boolean isCloseOnCompletion() { return closeOnCompletion; }
    @Override public int getQueryTimeout() { return (int) (timeoutMillis / 1000); }
    @Override public int getMaxRows() { return (int) maxRows; }
    @Override public long getLargeMaxRows() { return maxRows; }
    @Override public void setMaxRows(int rows) throws SQLException { setLargeMaxRows(rows); }
    @Override public int getMaxFieldSize() { return 0; }
    @Override public void setMaxFieldSize(int bytes) throws SQLException { Errors.checkNotNegative(bytes); }
    @Override public int getFetchSize() { return fetchSize; }
    @Override public int getFetchDirection() { return ResultSet.FETCH_FORWARD; }
    @Override public int getResultSetType() { return ResultSet.TYPE_FORWARD_ONLY; }
    @Override public int getResultSetConcurrency() { return ResultSet.CONCUR_READ_ONLY; }
    @Override public int getResultSetHoldability() { return ResultSet.CLOSE_CURSORS_AT_COMMIT; }
    @Override public boolean isPoolable() { return false; }
    @Override public void setPoolable(boolean poolable) {}
    @Override public void setEscapeProcessing(boolean enabled) {}
    @Override public void setCursorName(String name) {}
    @Override public SQLWarning getWarnings() { return null; }
    @Override public void clearWarnings() {}
}
