// packages: org.hibernate.orm:hibernate-core:7.4.18.Final org.hibernate.orm:hibernate-community-dialects:7.4.18.Final
// packages: org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import jakarta.persistence.*;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;
import support.Support;

/** Entities with a generated schema and a detected dialect. */
public class Scenario {
    @Entity(name = "Invoice")
    public static class Invoice {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Integer id;
        @Version int version;
        @Column(unique = true) int number;
        Instant issued;
        LocalDate due;
        boolean paid;
        @OneToMany(mappedBy = "invoice", cascade = CascadeType.ALL, orphanRemoval = true)
        List<Line> lines = new ArrayList<>();
    }

    @Entity(name = "Line")
    public static class Line {
        @Id UUID id;
        @ManyToOne Invoice invoice;
        BigDecimal price;
    }

    /** Its keys come from a table, which Hibernate updates on a second connection. */
    @Entity(name = "Report")
    public static class Report {
        @Id @GeneratedValue Long id;
        @Lob String text = "closed";
    }

    static SessionFactory open(String schemaAction) {
        return new Configuration()
                .addAnnotatedClasses(Invoice.class, Line.class, Report.class)
                .setProperty("jakarta.persistence.jdbc.url", Support.url())
                .setProperty("hibernate.hbm2ddl.auto", schemaAction)
                .setProperty("hibernate.jdbc.batch_size", "20")
                .buildSessionFactory();
    }

    static Invoice invoice(int number) {
        var invoice = new Invoice();
        invoice.number = number;
        invoice.issued = Instant.ofEpochMilli(1_700_000_000_000L + number);
        invoice.due = LocalDate.of(2024, 1, 1).plusDays(number);
        for (int i = 0; i < 3; i++) {
            var line = new Line();
            line.id = new UUID(number, i);
            line.invoice = invoice;
            line.price = BigDecimal.valueOf(25L * (number + i), 2);
            invoice.lines.add(line);
        }
        return invoice;
    }

    public static void main(String[] arguments) throws Exception {
        open("create").close();
        open("update").close();
        try (var factory = open("validate")) {
            Support.inThreads(1000, number -> {
                try (var session = factory.openSession()) {
                    var invoice = invoice(number);
                    session.inTransaction(transaction -> session.persist(invoice));
                    session.inTransaction(transaction -> {
                        invoice.paid = number % 2 == 0;
                        invoice.lines.remove(0);
                    });
                    session.inTransaction(transaction -> session.refresh(invoice));
                }
            });
            Support.violates("UNIQUE", () -> factory.fromStatelessTransaction(session -> session.insert(invoice(1))));
            factory.inTransaction(session -> session.persist(new Report()));
            factory.inTransaction(session -> Support.result(
                    session.createMutationQuery("delete from Line where price < 2").executeUpdate(),
                    session.createQuery("from Report", Report.class).getSingleResult().text,
                    session.createQuery("""
                        select i.paid, sum(l.price), sum(i.version), max(i.issued), max(i.due), max(l.id)
                        from Invoice i join i.lines l group by i.paid order by 1""", Object[].class).list().toArray(),
                    session.createNativeQuery("select quote(issued), quote(due), paid from Invoice order by number", Object[].class)
                            .setFirstResult(2).setMaxResults(2).list().toArray()));
        }
    }
}
