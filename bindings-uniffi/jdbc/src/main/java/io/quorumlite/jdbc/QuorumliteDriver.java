package io.quorumlite.jdbc;

import java.sql.Connection;
import java.sql.Driver;
import java.sql.DriverManager;
import java.sql.DriverPropertyInfo;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.util.List;
import java.util.Properties;
import java.util.logging.Logger;
import java.util.stream.Stream;

/**
 * The driver for {@code jdbc:quorumlite:DIR?options}, which {@link DriverManager} finds on the class path.
 *
 * <p>The options are those of a node, such as {@code listen}, and sqlite-jdbc's, such as {@code foreign_keys}. Both
 * can also be passed as properties, which take precedence. See docs/jvm.md.
 */
public final class QuorumliteDriver implements Driver {
    static final String VERSION = "0.2.0";

    static {
        try {
            DriverManager.registerDriver(new QuorumliteDriver());
        } catch (SQLException e) {
            throw new ExceptionInInitializerError(e);
        }
        ExposedSupport.register();
    }

    @Override
    public Connection connect(String url, Properties properties) throws SQLException {
        return acceptsURL(url) ? JdbcConnection.open(new Settings(url, properties), null) : null;
    }

    @Override
    public DriverPropertyInfo[] getPropertyInfo(String url, Properties properties) {
        return Stream.of(Generated.NODE_OPTIONS, Settings.DRIVER_OPTIONS, Settings.PRAGMAS)
                .flatMap(List::stream)
                .map(name -> new DriverPropertyInfo(name, properties == null ? null : properties.getProperty(name)))
                .toArray(DriverPropertyInfo[]::new);
    }

    @Override public boolean acceptsURL(String url) { return Settings.accepts(url); }
    @Override public int getMajorVersion() { return versionPart(VERSION, 0); }
    @Override public int getMinorVersion() { return versionPart(VERSION, 1); }
    @Override public boolean jdbcCompliant() { return false; }
    @Override public Logger getParentLogger() throws SQLFeatureNotSupportedException {
        throw Errors.unsupported("getParentLogger");
    }

    static int versionPart(String version, int index) {
        return Integer.parseInt(version.split("\\.")[index]);
    }
}
