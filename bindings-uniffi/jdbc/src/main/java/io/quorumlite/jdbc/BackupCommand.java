package io.quorumlite.jdbc;

import io.quorumlite.BackupFormat;
import io.quorumlite.Node;
import io.quorumlite.QuorumliteException;
import java.sql.SQLException;
import java.sql.SQLNonTransientException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import kotlin.Unit;
import kotlin.coroutines.EmptyCoroutineContext;
import kotlinx.coroutines.BuildersKt;

/** sqlite-jdbc's statements {@code backup to FILE} and {@code restore from FILE}. */
final class BackupCommand {
    private static final Pattern SYNTAX = Pattern.compile("(?i)\\s*\\w+\\s+(?:['\"]?main['\"]?\\s+)?(to|from)\\s+(.+?)[\\s;]*");

    private BackupCommand() {}

    /** Returns false for any other statement. */
    static boolean run(JdbcConnection connection, Sql sql) throws SQLException {
        boolean backup = sql.verb.equals("BACKUP");
        if (!backup && !sql.verb.equals("RESTORE")) return false;
        Matcher command = SYNTAX.matcher(sql.text);
        if (!command.matches() || command.group(1).equalsIgnoreCase("to") != backup) return false;
        if (!backup && (connection.isReadOnly() || connection.session.inTransaction())) {
            throw Errors.misuse("cannot restore in a transaction or on a read-only connection");
        }
        String path = Sql.unquote(command.group(2));
        Node node = connection.unwrap(Node.class);
        try {
            BuildersKt.<Object>runBlocking(EmptyCoroutineContext.INSTANCE, (scope, done) -> backup
                    ? node.backup(path, BackupFormat.SQLITE, true, false, false, 0, progress -> Unit.INSTANCE, done)
                    : node.load(path, done));
            return true;
        } catch (QuorumliteException e) {
            throw backup ? Errors.of(e) : Errors.ofWrite(e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new SQLNonTransientException("interrupted; the command may have completed", Errors.OUTCOME_UNKNOWN, e);
        }
    }
}
