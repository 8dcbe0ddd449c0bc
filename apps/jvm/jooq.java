// packages: org.jooq:jooq:3.21.10 org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import static org.jooq.impl.DSL.*;
import static org.jooq.impl.SQLDataType.*;

import java.time.LocalDateTime;
import support.Support;

/** Typed SQL with a detected dialect: upserts, RETURNING, nested transactions and schema export. */
public class Scenario {
    public static void main(String[] arguments) throws Exception {
        var visit = table(name("visit"));
        var total = table(name("total"));
        var id = field(name("id"), INTEGER.generatedByDefaultAsIdentity());
        var page = field(name("page"), VARCHAR(20).notNull());
        var at = field(name("at"), LOCALDATETIME);
        var hits = field(name("hits"), BIGINT);
        try (var db = using(Support.url())) {
            db.createTable(visit).columns(id, page, at).execute();
            db.createTable(total).columns(page, hits).primaryKey(page).execute();
            db.createIndex("by_page").on(visit, page).execute();
            Support.inThreads(1000, number -> {
                try (var own = using(Support.url())) {
                    own.transaction(outer -> {
                        String path = "/" + number % 5;
                        int key = outer.dsl().insertInto(visit, page).values(path).returningResult(id).fetchSingle().value1();
                        outer.dsl().batch(
                                update(visit).set(at, LocalDateTime.of(2024, 1, 1, 0, 0).plusMinutes(number)).where(id.eq(key)),
                                insertInto(total, page, hits).values(path, 1L).onConflict(page).doUpdate().set(hits, hits.plus(1)))
                                .execute();
                        Support.violates("PRIMARYKEY", () -> outer.dsl().transactionResult(inner -> {
                            inner.dsl().deleteFrom(visit).where(id.eq(key)).execute();
                            return inner.dsl().insertInto(total, page).values(path).execute();
                        }));
                    });
                }
            });
            try (var times = db.select(at).from(visit).fetchStream()) {
                Support.result(
                        db.dialect(),
                        times.mapToInt(row -> row.value1().getMinute()).sum(),
                        db.fetch("select * from total order by page").formatJSON(),
                        db.select(page, max(at), rank().over(orderBy(max(at)))).from(visit).groupBy(page).fetch().formatCSV(),
                        db.meta().filterTables(table -> !table.getName().startsWith("sqlite_")).ddl());
            }
        }
    }
}
