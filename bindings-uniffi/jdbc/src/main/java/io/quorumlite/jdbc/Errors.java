package io.quorumlite.jdbc;

import io.quorumlite.ErrorCode;
import io.quorumlite.QuorumliteException;
import java.sql.SQLDataException;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.SQLIntegrityConstraintViolationException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLNonTransientException;
import java.sql.SQLSyntaxErrorException;
import java.sql.SQLTimeoutException;
import java.sql.SQLTransactionRollbackException;
import java.sql.SQLTransientConnectionException;
import java.sql.SQLTransientException;
import java.util.Map;
import java.util.Set;

/** Maps errors to JDBC's classes and SQL states. The vendor code is SQLite's primary result code. */
final class Errors {
    /** The standard's "transaction resolution unknown". */
    static final String OUTCOME_UNKNOWN = "08007";

    private static final int ERROR = 1, ABORT = 4, BUSY = 5, READONLY = 8, INTERRUPT = 9, IOERR = 10;
    private static final int CANTOPEN = 14, TOOBIG = 18, MISMATCH = 20;

    private static final Set<String> MAYBE_APPLIED = Set.of(
            ErrorCode.TIMEOUT_MAYBE_APPLIED, ErrorCode.STOPPED_MAYBE_APPLIED, ErrorCode.PEER_TIMEOUT,
            ErrorCode.EXPIRED_IDENTITY, ErrorCode.RESULT_DROPPED, ErrorCode.CLOSED, ErrorCode.INTERNAL_PANIC);
    private static final Map<String, String> CONSTRAINT_STATES = Map.of(
            "SQLITE_CONSTRAINT_NOTNULL", "23502",
            "SQLITE_CONSTRAINT_FOREIGNKEY", "23503",
            "SQLITE_CONSTRAINT_UNIQUE", "23505",
            "SQLITE_CONSTRAINT_PRIMARYKEY", "23505",
            "SQLITE_CONSTRAINT_ROWID", "23505",
            "SQLITE_CONSTRAINT_CHECK", "23514");

    private Errors() {}

    /** For a call that may have committed something. */
    static SQLException ofWrite(QuorumliteException e) {
        if (!MAYBE_APPLIED.contains(e.getCode())) return of(e);
        String message = message(e) + " (the write may have been committed: check before repeating it)";
        var unknown = new SQLNonTransientConnectionException(message, OUTCOME_UNKNOWN, IOERR, e);
        ExposedSupport.preventRetry(unknown);
        return unknown;
    }

    static SQLException ofOpen(QuorumliteException e) {
        return e.getRetryable()
                ? new SQLTransientConnectionException(message(e), "08001", CANTOPEN, e)
                : new SQLNonTransientConnectionException(message(e), "08001", CANTOPEN, e);
    }

    /** For a call that has committed nothing. */
    static SQLException of(QuorumliteException e) {
        String message = message(e);
        int code = e.getSqliteCode() == null ? ERROR : e.getSqliteCode() & 0xff;
        if (e instanceof QuorumliteException.Constraint) {
            String state = CONSTRAINT_STATES.getOrDefault(e.getCode(), "23000");
            return new SQLIntegrityConstraintViolationException(message, state, code, e);
        }
        if (e instanceof QuorumliteException.Conflict || e.getCode().equals(ErrorCode.BUSY_WRITE_LOCK_LOST)) {
            return new SQLTransactionRollbackException(message, "40001", BUSY, e);
        }
        if (e.getCode().equals(ErrorCode.CANCELLED)) return new SQLNonTransientException(message, "HY008", INTERRUPT, e);
        if (e instanceof QuorumliteException.Timeout) return new SQLTimeoutException(message, "HYT00", INTERRUPT, e);
        if (e instanceof QuorumliteException.Busy) {
            return e.getRetryable()
                    ? new SQLTransientException(message, "HYT00", BUSY, e)
                    : new SQLNonTransientException(message, "54000", TOOBIG, e);
        }
        if (e instanceof QuorumliteException.Unavailable) {
            // Pools discard connections at states of class 08. Without connections the node would close, and a cluster
            // that has no leader would lose another voter.
            return e.getRetryable()
                    ? new SQLTransientConnectionException(message, "HYT01", BUSY, e)
                    : new SQLNonTransientConnectionException(message, "08006", IOERR, e);
        }
        if (e instanceof QuorumliteException.Closed) return new SQLNonTransientConnectionException(message, "08003", IOERR, e);
        if (code == READONLY) return new SQLNonTransientException(message, "25006", code, e);
        if (code == TOOBIG || code == MISMATCH) return new SQLDataException(message, "22000", code, e);
        if (e instanceof QuorumliteException.Forbidden) return new SQLFeatureNotSupportedException(message, "0A000", code, e);
        if (e instanceof QuorumliteException.Sql && code == ERROR) return new SQLSyntaxErrorException(message, "42000", code, e);
        return new SQLNonTransientException(message, "HY000", code, e);
    }

    private static String message(QuorumliteException e) {
        return "[" + e.getCode() + "] " + e.getMessage();
    }

    static SQLException rolledBack(SQLException cause) {
        String message = "an earlier error rolled the transaction back; call rollback() and run it again: ";
        return new SQLTransactionRollbackException(message + cause.getMessage(), "40000", ABORT, cause);
    }

    static SQLException cancelled() {
        return new SQLNonTransientException("[" + ErrorCode.CANCELLED + "] the statement was cancelled", "HY008", INTERRUPT);
    }

    static SQLException misuse(String message) {
        return new SQLNonTransientException(message, "HY010");
    }

    static SQLFeatureNotSupportedException unsupported(String feature) {
        return new SQLFeatureNotSupportedException(feature + " is not supported", "0A000");
    }

    /** Converts a position from 1 to an index from 0. */
    static int index(int position, int count) throws SQLException {
        if (position < 1 || position > count) {
            throw new SQLNonTransientException("the index " + position + " is not between 1 and " + count, "07009");
        }
        return position - 1;
    }

    static void checkNotNegative(long value) throws SQLException {
        if (value < 0) throw new SQLDataException("the argument must not be negative: " + value, "22023");
    }
}
