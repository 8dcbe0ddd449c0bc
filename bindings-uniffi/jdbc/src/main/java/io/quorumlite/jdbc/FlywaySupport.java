package io.quorumlite.jdbc;

import java.sql.Connection;
import java.util.regex.Pattern;
import org.flywaydb.core.internal.database.sqlite.SQLiteDatabaseType;

/** Makes Flyway treat our URLs as SQLite. Flyway loads this class as a service. */
public final class FlywaySupport extends SQLiteDatabaseType {
    private static final Pattern OPTIONS = Pattern.compile(Settings.PREFIX + "[^?]*\\?(.+)");

    @Override public String getName() { return "Quorumlite"; }
    @Override public boolean handlesJDBCUrl(String url) { return Settings.accepts(url); }
    @Override public String getDriverClass(String url, ClassLoader loader) { return QuorumliteDriver.class.getName(); }
    @Override public Pattern getJDBCCredentialsPattern() { return OPTIONS; }

    /** Flyway's own SQLite support handles open connections. */
    @Override
    public boolean handlesDatabaseProductNameAndVersion(String name, String version, Connection connection) {
        return false;
    }
}
