// packages: com.zaxxer:HikariCP:7.1.0 org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Statement;
import java.util.ArrayList;
import support.Support;

/** Transfers between accounts, with batches, savepoints and generated keys. */
public class Scenario {
    public static void main(String[] arguments) throws Exception {
        try (var pool = new HikariDataSource()) {
            pool.setJdbcUrl(Support.url());
            pool.addDataSourceProperty("foreign_keys", "true");
            try (var db = pool.getConnection(); var statement = db.createStatement()) {
                statement.executeUpdate("""
                    CREATE TABLE transfer(id INTEGER PRIMARY KEY, number INTEGER);
                    CREATE TABLE entry(transfer REFERENCES transfer, account INTEGER, amount INTEGER);""");
            }
            Support.inThreads(2000, number -> {
                try (var db = pool.getConnection();
                        var transfer = db.prepareStatement("INSERT INTO transfer(number) VALUES (?)", Statement.RETURN_GENERATED_KEYS);
                        var entry = db.prepareStatement("INSERT INTO entry VALUES (?, ?, ?)")) {
                    db.setAutoCommit(false);
                    transfer.setInt(1, number);
                    transfer.executeUpdate();
                    try (var keys = transfer.getGeneratedKeys()) {
                        keys.next();
                        entry.setLong(1, keys.getLong(1));
                    }
                    for (int sign : new int[] {-1, 1}) {
                        entry.setInt(2, (number + 1 + sign) % 7);
                        entry.setInt(3, sign * number);
                        entry.addBatch();
                    }
                    entry.executeBatch();
                    var savepoint = db.setSavepoint();
                    transfer.executeUpdate();
                    entry.setLong(1, -1);
                    Support.violates("FOREIGNKEY", entry::executeUpdate);
                    db.rollback(savepoint);
                    // The pool rolls the others back.
                    if (number % 10 != 0) db.commit();
                }
                if (number % 100 == 0) pool.getHikariPoolMXBean().softEvictConnections();
            });
            var balances = new ArrayList<String>();
            try (var db = pool.getConnection(); var rows = db.createStatement().executeQuery(
                    "SELECT sum(amount), sum(number) FROM entry JOIN transfer ON id = transfer GROUP BY account")) {
                while (rows.next()) balances.add(rows.getLong(1) + "/" + rows.getLong(2));
            }
            Support.result(balances);
        }
    }
}
