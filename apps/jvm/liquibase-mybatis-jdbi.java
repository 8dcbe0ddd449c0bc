// packages: org.liquibase:liquibase-core:5.0.5 org.mybatis:mybatis:3.6.0 org.jdbi:jdbi3-core:3.55.0 org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import java.sql.DriverManager;
import java.time.Instant;
import liquibase.command.CommandScope;
import org.apache.ibatis.annotations.*;
import org.apache.ibatis.datasource.pooled.PooledDataSource;
import org.apache.ibatis.mapping.Environment;
import org.apache.ibatis.session.Configuration;
import org.apache.ibatis.session.SqlSessionFactoryBuilder;
import org.apache.ibatis.transaction.jdbc.JdbcTransactionFactory;
import org.jdbi.v3.core.Jdbi;
import support.Support;

/** Liquibase creates a table, MyBatis inserts into it, and Jdbi updates it. */
public class Scenario {
    public static class Note {
        public long id;
        public String text;
        public Instant written;
    }

    public interface Notes {
        @Insert("INSERT INTO note(text) VALUES (#{text})")
        @Options(useGeneratedKeys = true, keyProperty = "id")
        void add(Note note);

        @Select("SELECT * FROM note WHERE text = #{text}")
        Note find(String text);
    }

    public static void main(String[] arguments) throws Exception {
        String url = Support.url();
        String driver = DriverManager.getDriver(url).getClass().getName();
        System.setProperty("liquibase.analytics.enabled", "false");
        new CommandScope("update")
                .addArgumentValue("url", url)
                .addArgumentValue("driver", driver)
                .addArgumentValue("changelogFile", "changelog.yaml")
                .execute();
        var configuration = new Configuration(new Environment("app", new JdbcTransactionFactory(), new PooledDataSource(driver, url, null)));
        configuration.addMapper(Notes.class);
        var mybatis = new SqlSessionFactoryBuilder().build(configuration);
        var jdbi = Jdbi.create(url);
        Support.inThreads(1000, number -> {
            var note = new Note();
            note.text = "note " + number;
            try (var session = mybatis.openSession()) {
                session.getMapper(Notes.class).add(note);
                session.commit();
            }
            note.written = Instant.ofEpochSecond(number);
            jdbi.useTransaction(db -> db.createUpdate("UPDATE note SET written = :written WHERE id = :id").bindFields(note).execute());
        });
        try (var session = mybatis.openSession(); var db = jdbi.open()) {
            Support.result(
                    session.getMapper(Notes.class).find("note 7").written,
                    db.select("SELECT count(written), sum(written) FROM note").mapToMap().one(),
                    db.select("SELECT sql FROM sqlite_master WHERE tbl_name = 'note'").mapTo(String.class).list());
        }
    }
}
