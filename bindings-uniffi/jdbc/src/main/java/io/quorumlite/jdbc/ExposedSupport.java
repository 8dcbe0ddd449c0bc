package io.quorumlite.jdbc;

import java.sql.SQLException;
import java.util.List;

/** Adapts JetBrains Exposed, which has no service interface for drivers. */
final class ExposedSupport {
    private static final String PACKAGE = "org.jetbrains.exposed.";
    private static final String LIMIT_PROBE = "SELECT sqlite_compileoption_used(\"ENABLE_UPDATE_DELETE_LIMIT\");";

    private ExposedSupport() {}

    /** {@code Database.connect} loads the driver's class, and then looks for the URL's dialect. */
    static void register() {
        for (String name : List.of("v1.jdbc.Database", "sql.Database")) {
            try {
                Object companion = Class.forName(PACKAGE + name).getField("Companion").get(null);
                companion.getClass()
                        .getMethod("registerJdbcDriver", String.class, String.class, String.class)
                        .invoke(companion, "jdbc:quorumlite", QuorumliteDriver.class.getName(), "SQLite");
            } catch (ReflectiveOperationException | LinkageError e) {
                // The application does not use this version of Exposed.
            }
        }
    }

    /** Sessions support UPDATE and DELETE with LIMIT, without the build option that Exposed asks about. */
    static String answerProbe(String sql) {
        return sql.equals(LIMIT_PROBE) ? "SELECT 1" : sql;
    }

    /** Exposed runs a transaction again after any SQLException, so it gets an unchecked exception instead. */
    static void preventRetry(SQLException outcomeUnknown) {
        if (StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getClassName().startsWith(PACKAGE)))) {
            throw new IllegalStateException(outcomeUnknown.getMessage(), outcomeUnknown);
        }
    }
}
