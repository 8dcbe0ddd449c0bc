// packages: org.springframework.boot:spring-boot-starter-data-jpa:4.2.1 org.springframework.boot:spring-boot-starter-flyway:4.2.1
// packages: org.hibernate.orm:hibernate-community-dialects:7.4.18.Final org.xerial:sqlite-jdbc:3.55.0.0
package scenario;

import jakarta.persistence.*;
import java.time.LocalDateTime;
import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.data.domain.Page;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Pageable;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import support.Support;

/** Spring Data repositories over Flyway's schema. The URL is the only setting. */
@SpringBootApplication
public class Scenario {
    public static void main(String[] arguments) throws Exception {
        try (var context = SpringApplication.run(Scenario.class, "--spring.datasource.url=" + Support.url())) {
            var library = context.getBean(Library.class);
            var books = context.getBean(Books.class);
            Support.inThreads(1000, number -> {
                library.publish("author " + number, number);
                if (books.findByAuthorName("author " + number).size() != 1) throw new AssertionError(number);
                if (number % 50 == 0) Support.violates("UNIQUE", () -> library.publish("rolled back", number));
            });
            var page = books.findByTitleStartingWithOrderByPublished("book 1", PageRequest.of(1, 3));
            Support.result(
                    books.count(),
                    page.getTotalElements(),
                    page.map(book -> book.author.name + " " + book.published).toList(),
                    context.getBean(JdbcClient.class).sql("SELECT count(*), sum(books) FROM author").query().singleRow());
        }
    }
}

@Entity
class Author {
    @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Integer id;
    String name;
}

@Entity
class Book {
    @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Integer id;
    @ManyToOne(cascade = CascadeType.PERSIST) Author author;
    String title;
    LocalDateTime published;
}

interface Books extends JpaRepository<Book, Integer> {
    List<Book> findByAuthorName(String name);

    Page<Book> findByTitleStartingWithOrderByPublished(String prefix, Pageable page);
}

@Service
class Library {
    private final Books books;

    Library(Books books) {
        this.books = books;
    }

    @Transactional
    public Book publish(String name, int number) {
        var book = new Book();
        book.author = new Author();
        book.author.name = name;
        book.title = "book " + number;
        book.published = LocalDateTime.of(2024, 1, 1, 0, 0).plusHours(number);
        return books.save(book);
    }
}
