package io.quorumlite.jdbc;

import io.quorumlite.Node;
import io.quorumlite.QuorumliteException;
import io.quorumlite.StatementInfo;
import io.quorumlite.blocking.Cursor;
import java.sql.Array;
import java.sql.Blob;
import java.sql.CallableStatement;
import java.sql.Clob;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.NClob;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLNonTransientException;
import java.sql.SQLWarning;
import java.sql.SQLXML;
import java.sql.Savepoint;
import java.sql.Statement;
import java.sql.Struct;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Executor;
import java.util.function.Supplier;

/** A connection: one session of a node. {@code unwrap(Node.class)} returns the node, valid until this closes. */
public final class JdbcConnection extends JdbcWrapper implements Connection {
    static final Object[] NO_PARAMETERS = {};

    private static final Map<String, Boolean> SQLITE_DEFAULTS = Map.of("foreign_keys", false, "dqs_dml", true, "dqs_ddl", true);
    private static final int MAX_PREPARED = 256;
    private static final int MAX_PREPARED_LENGTH = 16_384;

    final io.quorumlite.blocking.Connection session;
    final Settings settings;

    /** Tools prepare a statement for each use, and in a transaction the core would compile it each time. */
    private final Map<String, JdbcPreparedStatement.Shape> prepared = new HashMap<>();
    private final Object cancelLock = new Object();
    /** The statement that made the latest call, if any. Writing it takes both this object's lock and cancelLock. */
    private JdbcStatement caller;

    private boolean autoCommit = true;
    /** BEGIN waits for the first statement, so an idle connection never holds the write lock. */
    private boolean beginPending;
    /** The error that rolled the transaction back. Without it, the remaining statements would commit one by one. */
    private SQLException abortedBy;
    /** The error of a commit that ended the transaction. Calling commit again must not report success. */
    private SQLException failedCommit;
    private boolean readOnly;
    private int isolation = TRANSACTION_SERIALIZABLE;
    private int savepoints;
    private Map<String, Class<?>> typeMap = new HashMap<>();

    private JdbcConnection(io.quorumlite.blocking.Connection session, Settings settings) {
        this.session = session;
        this.settings = settings;
        readOnly = settings.readOnly;
    }

    /** Uses the node if there is one, and otherwise the URL. */
    static JdbcConnection open(Settings settings, Node node) throws SQLException {
        io.quorumlite.blocking.Connection session = null;
        try {
            session = node == null
                    ? io.quorumlite.blocking.Connection.open(settings.nodeUrl, SQLITE_DEFAULTS)
                    : io.quorumlite.blocking.Connection.open(node, SQLITE_DEFAULTS);
            for (String pragma : settings.pragmas) session.execute(pragma).close();
            return new JdbcConnection(session, settings);
        } catch (QuorumliteException | IllegalArgumentException e) {
            if (session != null) session.close();
            if (e instanceof QuorumliteException) throw Errors.ofOpen((QuorumliteException) e);
            throw new SQLNonTransientConnectionException(e.getMessage(), "08001", e);
        }
    }

    /** Runs {@code action}, which executes {@code sql}, in the current transaction. {@code statement} may cancel it. */
    synchronized <T> T run(JdbcStatement statement, Sql sql, Supplier<T> action) throws SQLException {
        if (abortedBy != null) throw Errors.rolledBack(abortedBy);
        if (beginPending) {
            String begin = readOnly ? "BEGIN" : settings.explicitReadOnly ? "BEGIN IMMEDIATE" : settings.begin;
            long timeout = statement == null ? 0 : statement.timeoutMillis;
            call(statement, false, () -> session.execute(begin, NO_PARAMETERS, timeout)).close();
            beginPending = false;
            failedCommit = null;
        }
        if (!sql.selects && (sql.verb.equals("DROP") || sql.verb.equals("ALTER"))) prepared.clear();
        return call(statement, !sql.selects, action);
    }

    private synchronized <T> T call(JdbcStatement statement, boolean mayCommit, Supplier<T> action) throws SQLException {
        checkOpen();
        if (caller != statement) {
            synchronized (cancelLock) {
                caller = statement;
            }
        }
        boolean wasInTransaction = session.inTransaction();
        try {
            return action.get();
        } catch (QuorumliteException e) {
            SQLException error = mayCommit ? Errors.ofWrite(e) : Errors.of(e);
            if (!autoCommit && wasInTransaction && !session.inTransaction()) abortedBy = error;
            throw error;
        } catch (IllegalArgumentException e) {
            throw new SQLDataException(e.getMessage(), "22000", e);
        }
    }

    void cancel(JdbcStatement statement) {
        synchronized (cancelLock) {
            if (caller == statement) session.interrupt();
        }
    }

    StatementInfo describe(String sql) throws SQLException {
        return call(null, false, () -> session.describe(sql));
    }

    /** Runs one of the driver's own statements, without beginning a transaction. */
    List<Object[]> query(String sql, Object... parameters) throws SQLException {
        return call(null, false, () -> {
            try (Cursor cursor = session.execute(sql, parameters)) {
                List<Object[]> rows = new ArrayList<>();
                while (cursor.next()) {
                    Object[] row = new Object[cursor.getColumnCount()];
                    Arrays.setAll(row, cursor::get);
                    rows.add(row);
                }
                return rows;
            }
        });
    }

    void checkOpen() throws SQLException {
        if (isClosed()) throw new SQLNonTransientConnectionException("the connection is closed", "08003");
    }

    private void checkManualCommit() throws SQLException {
        if (getAutoCommit()) throw new SQLNonTransientException("the connection is in auto-commit mode", "25000");
    }

    @Override
    public synchronized boolean getAutoCommit() throws SQLException {
        checkOpen();
        return autoCommit;
    }

    @Override
    public synchronized void setAutoCommit(boolean enabled) throws SQLException {
        if (enabled == getAutoCommit()) return;
        try {
            if (enabled && !beginPending) commit();
        } finally {
            // Callers restore auto-commit once, even if that fails. Nobody would commit their later writes.
            autoCommit = enabled && !session.inTransaction();
            beginPending = !enabled && !session.inTransaction();
            failedCommit = null;
        }
    }

    @Override
    public synchronized void commit() throws SQLException {
        checkManualCommit();
        try {
            if (failedCommit != null) throw failedCommit;
            if (abortedBy != null) throw Errors.rolledBack(abortedBy);
            if (!beginPending) call(null, true, () -> session.execute("COMMIT")).close();
        } catch (SQLException e) {
            // A deferred foreign key leaves the transaction open.
            if (!session.inTransaction()) failedCommit = e;
            throw e;
        } finally {
            abortedBy = null;
            beginPending = !session.inTransaction();
        }
    }

    @Override
    public synchronized void rollback() throws SQLException {
        checkManualCommit();
        try {
            if (session.inTransaction()) query("ROLLBACK");
        } finally {
            abortedBy = null;
            failedCommit = null;
            beginPending = !session.inTransaction();
        }
    }

    @Override
    public Savepoint setSavepoint() throws SQLException {
        return setSavepoint(null);
    }

    /** As in sqlite-jdbc, this ends auto-commit mode. */
    @Override
    public synchronized Savepoint setSavepoint(String name) throws SQLException {
        setAutoCommit(false);
        int id = ++savepoints;
        Savepoint savepoint = new Savepoint() {
            @Override public int getSavepointId() { return id; }
            @Override public String getSavepointName() { return name == null ? "SQLITE_SAVEPOINT_" + id : name; }
        };
        control("SAVEPOINT ", savepoint);
        return savepoint;
    }

    @Override public void rollback(Savepoint savepoint) throws SQLException { control("ROLLBACK TO ", savepoint); }
    @Override public void releaseSavepoint(Savepoint savepoint) throws SQLException { control("RELEASE ", savepoint); }

    private void control(String command, Savepoint savepoint) throws SQLException {
        checkManualCommit();
        if (savepoint == null) throw Errors.misuse("the savepoint is null");
        Sql sql = new Sql(command + Sql.quote(savepoint.getSavepointName()));
        run(null, sql, () -> session.execute(sql.text)).close();
    }

    /** This is only a hint, unless {@code jdbc.explicit_readonly} is set. */
    @Override
    public synchronized void setReadOnly(boolean enabled) throws SQLException {
        checkOpen();
        if (enabled == readOnly) return;
        if (settings.readOnly) throw Errors.misuse("the connection was opened read-only");
        if (settings.explicitReadOnly) query("PRAGMA query_only = " + enabled);
        readOnly = enabled;
    }

    /** Transactions are serializable at every level. */
    @Override
    public void setTransactionIsolation(int level) throws SQLException {
        checkOpen();
        if (level != TRANSACTION_READ_UNCOMMITTED && level != TRANSACTION_READ_COMMITTED
                && level != TRANSACTION_REPEATABLE_READ && level != TRANSACTION_SERIALIZABLE) {
            throw Errors.unsupported("the isolation level " + level);
        }
        isolation = level;
    }

    @Override
    public Statement createStatement() throws SQLException {
        checkOpen();
        return new JdbcStatement(this);
    }

    @Override
    public Statement createStatement(int type, int concurrency) throws SQLException {
        return createStatement(type, concurrency, getHoldability());
    }

    @Override
    public Statement createStatement(int type, int concurrency, int holdability) throws SQLException {
        checkCursor(type, concurrency, holdability);
        return createStatement();
    }

    @Override
    public synchronized PreparedStatement prepareStatement(String text) throws SQLException {
        checkOpen();
        JdbcPreparedStatement.Shape shape = prepared.get(text);
        if (shape == null) {
            Sql sql = Sql.first(text);
            shape = new JdbcPreparedStatement.Shape(sql, describe(sql.text));
            if (prepared.size() == MAX_PREPARED) prepared.clear();
            if ((sql.selects || sql.changesRows()) && text.length() <= MAX_PREPARED_LENGTH) prepared.put(text, shape);
        }
        return new JdbcPreparedStatement(this, shape);
    }

    @Override
    public PreparedStatement prepareStatement(String sql, int type, int concurrency) throws SQLException {
        return prepareStatement(sql, type, concurrency, getHoldability());
    }

    @Override
    public PreparedStatement prepareStatement(String sql, int type, int concurrency, int holdability) throws SQLException {
        checkCursor(type, concurrency, holdability);
        return prepareStatement(sql);
    }

    @Override public PreparedStatement prepareStatement(String sql, int keys) throws SQLException {
        return prepareStatement(sql);
    }
    @Override public PreparedStatement prepareStatement(String sql, int[] keys) throws SQLException {
        return prepareStatement(sql);
    }
    @Override public PreparedStatement prepareStatement(String sql, String[] keys) throws SQLException {
        return prepareStatement(sql);
    }

    private void checkCursor(int type, int concurrency, int holdability) throws SQLException {
        if (type != ResultSet.TYPE_FORWARD_ONLY) throw Errors.unsupported("a scrollable result set");
        if (concurrency != ResultSet.CONCUR_READ_ONLY) throw Errors.unsupported("an updatable result set");
        setHoldability(holdability);
    }

    @Override
    public int getHoldability() throws SQLException {
        checkOpen();
        return ResultSet.CLOSE_CURSORS_AT_COMMIT;
    }

    @Override
    public void setHoldability(int holdability) throws SQLException {
        if (holdability != getHoldability()) throw Errors.unsupported("the holdability " + holdability);
    }

    @Override
    public DatabaseMetaData getMetaData() throws SQLException {
        checkOpen();
        return new JdbcDatabaseMetaData(this);
    }

    /** Whether the session works. This does not need a leader. */
    @Override
    public boolean isValid(int seconds) throws SQLException {
        Errors.checkNotNegative(seconds);
        try {
            query("PRAGMA busy_timeout");
            return true;
        } catch (SQLException e) {
            return false;
        }
    }

    @Override
    public void close() throws SQLException {
        try {
            session.close();
        } catch (QuorumliteException e) {
            throw Errors.of(e);
        }
    }

    @Override
    public void abort(Executor executor) throws SQLException {
        if (executor == null) throw Errors.misuse("the executor is null");
        executor.execute(session::close);
    }

    @Override
    public boolean isWrapperFor(Class<?> type) {
        return type == Node.class || super.isWrapperFor(type);
    }

    @Override
    public <T> T unwrap(Class<T> type) throws SQLException {
        return type == Node.class ? type.cast(call(null, false, session::getNode)) : super.unwrap(type);
    }

    @Override public boolean isClosed() { return session.isClosed(); }
    @Override public boolean isReadOnly() { return readOnly; }
    @Override public int getTransactionIsolation() { return isolation; }
    @Override public String nativeSQL(String sql) { return sql; }
    @Override public String getCatalog() { return null; }
    @Override public void setCatalog(String catalog) {}
    @Override public String getSchema() { return null; }
    @Override public void setSchema(String schema) {}
    @Override public SQLWarning getWarnings() { return null; }
    @Override public void clearWarnings() {}
    @Override public Map<String, Class<?>> getTypeMap() { return typeMap; }
    @Override public void setTypeMap(Map<String, Class<?>> map) { typeMap = map; }
    @Override public String getClientInfo(String name) { return null; }
    @Override public Properties getClientInfo() { return new Properties(); }
    @Override public void setClientInfo(String name, String value) {}
    @Override public void setClientInfo(Properties properties) {}
    @Override public int getNetworkTimeout() { return 0; }
    @Override public void setNetworkTimeout(Executor executor, int milliseconds) {}

    @Override public CallableStatement prepareCall(String sql) throws SQLException { throw Errors.unsupported("prepareCall"); }
    @Override public CallableStatement prepareCall(String sql, int type, int concurrency) throws SQLException {
        throw Errors.unsupported("prepareCall");
    }
    @Override public CallableStatement prepareCall(String sql, int type, int concurrency, int holdability) throws SQLException {
        throw Errors.unsupported("prepareCall");
    }
    @Override public Array createArrayOf(String type, Object[] elements) throws SQLException {
        throw Errors.unsupported("createArrayOf");
    }
    @Override public Blob createBlob() throws SQLException { throw Errors.unsupported("createBlob"); }
    @Override public Clob createClob() throws SQLException { throw Errors.unsupported("createClob"); }
    @Override public NClob createNClob() throws SQLException { throw Errors.unsupported("createNClob"); }
    @Override public SQLXML createSQLXML() throws SQLException { throw Errors.unsupported("createSQLXML"); }
    @Override public Struct createStruct(String type, Object[] attributes) throws SQLException {
        throw Errors.unsupported("createStruct");
    }
}
