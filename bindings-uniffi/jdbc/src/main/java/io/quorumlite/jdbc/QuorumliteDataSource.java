package io.quorumlite.jdbc;

import io.quorumlite.Database;
import java.sql.SQLException;
import java.util.Objects;
import java.util.Properties;
import org.sqlite.SQLiteConnection;
import org.sqlite.SQLiteDataSource;

/** sqlite-jdbc's data source, for one database. Options in the URL take precedence over the inherited setters. */
public final class QuorumliteDataSource extends SQLiteDataSource {
    private final Properties properties = new Properties();
    private Database database;

    /** Creates a source that still needs {@link #setUrl}. */
    public QuorumliteDataSource() {}

    /** Creates a source for {@code jdbc:quorumlite:DIR?options}. */
    public QuorumliteDataSource(String url) {
        setUrl(url);
    }

    /** Creates a source for a database of a node that the application opens and closes. */
    public QuorumliteDataSource(Database database) {
        this(Settings.PREFIX);
        this.database = Objects.requireNonNull(database);
    }

    /** Sets an option of later connections. It takes precedence over the URL. */
    public void setProperty(String name, String value) {
        properties.setProperty(name, value);
    }

    @Override
    public SQLiteConnection getConnection(String user, String password) throws SQLException {
        return QuorumliteConnection.open(new Settings(getConfig().toProperties(), getUrl(), properties), database);
    }
}
