package io.quorumlite.jdbc;

import io.quorumlite.Database;
import io.quorumlite.Node;
import io.quorumlite.QuorumliteException;
import io.quorumlite.blocking.Connection;
import io.quorumlite.blocking.DatabaseFile;
import java.io.File;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLTransientConnectionException;
import org.sqlite.JDBC;
import org.sqlite.SQLiteConfig;
import org.sqlite.jdbc4.JDBC4Connection;

/**
 * sqlite-jdbc's connection to the file of a database. {@code unwrap(Database.class)} returns that database, and
 * {@code unwrap(Node.class)} its node. Both are valid until this closes.
 *
 * <p>When BEGIN or COMMIT fails, sqlite-jdbc can stay in manual-commit mode without a transaction, and later statements
 * commit one by one. Such failures are routine in a failover, so the three methods that run them recover.
 */
public final class QuorumliteConnection extends JDBC4Connection {
    private static boolean hasExtension;

    /** Keeps the node open, and runs no statements. */
    private final Connection anchor;
    private boolean hasReachedBegin;

    private QuorumliteConnection(Connection anchor, String path, Settings settings) throws SQLException {
        // Tools choose their dialect by the URL that a connection reports. As a URI, a path may contain "?".
        super(JDBC.PREFIX + path, new File(path).toURI().toASCIIString(), settings.withoutPragmas());
        this.anchor = anchor;
    }

    /** Uses the database if there is one, and otherwise the URL. */
    static QuorumliteConnection open(Settings settings, Database database) throws SQLException {
        AutoCloseable opened = () -> {};
        try {
            Connection anchor = database == null ? Connection.open(settings.nodeUrl) : Connection.open(database);
            opened = anchor;
            DatabaseFile file = anchor.file();
            loadExtension(file.getExtension());
            var connection = new QuorumliteConnection(anchor, file.getPath(), settings);
            opened = connection;
            connection.configure(file.getPragma(), settings);
            return connection;
        } catch (SQLException | RuntimeException e) {
            try {
                opened.close();
            } catch (Exception other) {
                e.addSuppressed(other);
            }
            throw e instanceof SQLException failure ? failure : failedToOpen(e);
        }
    }

    private static SQLException failedToOpen(Exception e) {
        if (!(e instanceof QuorumliteException error)) return Settings.invalid(e.getMessage(), e);
        String message = "[" + error.getCode() + "] " + error.getMessage();
        return error.getRetryable()
                ? new SQLTransientConnectionException(message, "08001", e)
                : new SQLNonTransientConnectionException(message, "08001", e);
    }

    /** Gives sqlite-jdbc's SQLite our VFS, for the life of the process. */
    private static synchronized void loadExtension(String library) throws SQLException {
        if (hasExtension) return;
        var config = new SQLiteConfig();
        config.enableLoadExtension(true);
        try (var memory = config.createConnection(JDBC.PREFIX + ":memory:");
                var load = memory.prepareStatement("SELECT load_extension(?, 'sqlite3_quorumlite_init')")) {
            load.setString(1, library);
            load.execute();
        }
        hasExtension = true;
    }

    /** The application's PRAGMAs come last, because some of them read the database. */
    private void configure(String pragma, Settings settings) throws SQLException {
        try (var statement = createStatement()) {
            // Only our VFS answers.
            if (!statement.execute(pragma)) {
                String message = "sqlite-jdbc has opened the file without the VFS, so writes would not be replicated";
                throw new SQLNonTransientConnectionException(message, "08001");
            }
        }
        new SQLiteConfig(settings.sqlite).apply(this);
    }

    @Override
    public void setAutoCommit(boolean enabled) throws SQLException {
        try {
            super.setAutoCommit(enabled);
        } catch (SQLException e) {
            if (!enabled) getConnectionConfig().setAutoCommit(true);
            throw e;
        }
    }

    /** sqlite-jdbc also begins the next transaction here. A failure of that must not look like one of the commit. */
    @Override
    public void commit() throws SQLException {
        hasReachedBegin = false;
        try {
            super.commit();
        } catch (SQLException e) {
            ExposedSupport.preventRetry(e);
            if (!hasReachedBegin) throw e;
            beginAfter(e);
        }
    }

    /** Also succeeds if an error has already rolled the transaction back. */
    @Override
    public void rollback() throws SQLException {
        try {
            super.rollback();
        } catch (SQLException e) {
            if (getAutoCommit()) throw e;
            beginAfter(e);
        }
    }

    @Override
    protected String transactionPrefix() {
        hasReachedBegin = true;
        return super.transactionPrefix();
    }

    /** A deferred BEGIN needs neither the lock nor the cluster, and fails only within a transaction. */
    private void beginAfter(SQLException failure) throws SQLException {
        try {
            getDatabase().exec("BEGIN", false);
        } catch (SQLException _) {
            throw failure;
        }
        setFirstStatementExecuted(false);
        setCurrentTransactionMode(SQLiteConfig.TransactionMode.DEFERRED);
    }

    @Override
    public void close() throws SQLException {
        try (anchor) {
            super.close();
        } catch (QuorumliteException e) {
            throw new SQLException("[" + e.getCode() + "] " + e.getMessage(), e);
        }
    }

    @Override
    public boolean isWrapperFor(Class<?> type) {
        return type == Database.class || type == Node.class || super.isWrapperFor(type);
    }

    @Override
    public <T> T unwrap(Class<T> type) {
        if (type == Database.class) return type.cast(anchor.getDatabase());
        return type == Node.class ? type.cast(anchor.getNode()) : super.unwrap(type);
    }
}
