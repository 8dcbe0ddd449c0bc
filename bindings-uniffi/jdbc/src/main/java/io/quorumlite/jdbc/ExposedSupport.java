package io.quorumlite.jdbc;

import java.sql.SQLException;
import java.util.List;
import org.sqlite.SQLiteErrorCode;

/** Adapts JetBrains Exposed, which has no service interface for drivers. */
final class ExposedSupport {
    private static final String PACKAGE = "org.jetbrains.exposed.";
    /** sqlite-jdbc has no name for the result code of a commit that may still take effect. */
    private static final String OUTCOME_UNKNOWN = SQLiteErrorCode.UNKNOWN_ERROR + ":25610 ";

    private ExposedSupport() {}

    /** {@code Database.connect} loads the driver's class, and then looks for the URL's dialect. */
    static void register() {
        for (String name : List.of("v1.jdbc.Database", "sql.Database")) {
            try {
                Object companion = Class.forName(PACKAGE + name).getField("Companion").get(null);
                companion.getClass()
                        .getMethod("registerJdbcDriver", String.class, String.class, String.class)
                        .invoke(companion, "jdbc:quorumlite", QuorumliteDriver.class.getName(), "SQLite");
            } catch (ReflectiveOperationException | LinkageError _) {
                // The application does not use this version of Exposed.
            }
        }
    }

    /** Exposed repeats a transaction after any SQLException, so an unknown outcome gets an unchecked exception instead. */
    static void preventRetry(SQLException e) {
        if (String.valueOf(e.getMessage()).startsWith(OUTCOME_UNKNOWN)
                && StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getClassName().startsWith(PACKAGE)))) {
            throw new IllegalStateException("the transaction may have been committed: check before repeating it", e);
        }
    }
}
