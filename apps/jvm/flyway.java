// packages: org.flywaydb:flyway-core:13.15.0 org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import java.sql.DriverManager;
import java.util.Arrays;
import org.flywaydb.core.Flyway;
import support.Support;

/** Migrates, cleans, migrates again, and rebuilds a parent table once it has many children. */
public class Scenario {
    static Flyway flyway(String target) {
        return Flyway.configure().dataSource(Support.url(), null, null).cleanDisabled(false).target(target).load();
    }

    public static void main(String[] arguments) throws Exception {
        flyway("latest").migrate();
        flyway("latest").clean();
        flyway("1").migrate();
        Support.inThreads(2000, number -> {
            try (var db = DriverManager.getConnection(Support.url());
                    var insert = db.prepareStatement("INSERT INTO book(author_id, title) VALUES (1, ?)")) {
                insert.setString(1, "book " + number);
                insert.executeUpdate();
            }
        });
        try (var db = DriverManager.getConnection(Support.url()); var statement = db.createStatement()) {
            statement.execute("DROP VIEW catalog");
            var flyway = flyway("latest");
            int applied = flyway.migrate().migrationsExecuted;
            flyway.repair();
            flyway.validate();
            Support.result(
                    applied,
                    Arrays.stream(flyway.info().all()).map(m -> m.getScript() + " " + m.getState()).toList(),
                    statement.executeQuery("SELECT count(*) FROM book JOIN author ON author.id = author_id").getInt(1));
        }
    }
}
