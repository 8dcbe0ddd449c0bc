package io.quorumlite.jdbc;

import io.quorumlite.Node;
import java.io.PrintWriter;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.Objects;
import java.util.Properties;
import java.util.logging.Logger;
import javax.sql.DataSource;

/** A source of connections to one node. They are cheap while the node is open, so a pool is optional. */
public final class QuorumliteDataSource extends JdbcWrapper implements DataSource {
    private final Properties properties = new Properties();
    private Node node;
    private String url;
    private PrintWriter logWriter;
    private int loginTimeout;

    /** Creates a source that still needs {@link #setUrl}. */
    public QuorumliteDataSource() {}

    /** Creates a source for {@code jdbc:quorumlite:DIR?options}. */
    public QuorumliteDataSource(String url) {
        this.url = url;
    }

    /** Creates a source for a node that the application opens and closes. */
    public QuorumliteDataSource(Node node) {
        this(Settings.PREFIX);
        this.node = Objects.requireNonNull(node);
    }

    /** Returns the URL, with any secret in it. */
    public String getUrl() {
        return url;
    }

    /** Sets the URL of later connections. */
    public void setUrl(String url) {
        this.url = url;
    }

    /** Sets an option of later connections. It takes precedence over the URL. */
    public void setProperty(String name, String value) {
        properties.setProperty(name, value);
    }

    @Override public Connection getConnection() throws SQLException {
        return JdbcConnection.open(new Settings(url, properties), node);
    }
    @Override public Connection getConnection(String user, String password) throws SQLException { return getConnection(); }
    @Override public PrintWriter getLogWriter() { return logWriter; }
    @Override public void setLogWriter(PrintWriter writer) { logWriter = writer; }
    @Override public int getLoginTimeout() { return loginTimeout; }
    @Override public void setLoginTimeout(int seconds) { loginTimeout = seconds; }
    @Override public Logger getParentLogger() throws SQLFeatureNotSupportedException {
        throw Errors.unsupported("getParentLogger");
    }
}
