package io.quorumlite.jdbc;

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.DriverPropertyInfo;
import java.sql.SQLException;
import java.util.Properties;
import java.util.stream.Stream;
import org.sqlite.JDBC;

/**
 * sqlite-jdbc's driver, for {@code jdbc:quorumlite:DIR?options}. {@link DriverManager} finds it on the class path.
 *
 * <p>The options are those of a node, such as {@code listen}, and sqlite-jdbc's, such as {@code foreign_keys}. Both
 * can also be passed as properties, which take precedence. See docs/reference/kotlin.md#jdbc.
 */
public final class QuorumliteDriver extends JDBC {
    static {
        try {
            DriverManager.registerDriver(new QuorumliteDriver());
        } catch (SQLException e) {
            throw new ExceptionInInitializerError(e);
        }
        ExposedSupport.register();
    }

    @Override
    public boolean acceptsURL(String url) {
        return Settings.accepts(url);
    }

    @Override
    public Connection connect(String url, Properties properties) throws SQLException {
        if (!acceptsURL(url)) return null;
        var none = new Properties();
        return QuorumliteConnection.open(new Settings(none, url, properties == null ? none : properties), null);
    }

    @Override
    public DriverPropertyInfo[] getPropertyInfo(String url, Properties properties) throws SQLException {
        var node = Generated.NODE_OPTIONS.stream().map(name -> new DriverPropertyInfo(name, null));
        return Stream.concat(node, Stream.of(super.getPropertyInfo(url, properties))).toArray(DriverPropertyInfo[]::new);
    }
}
