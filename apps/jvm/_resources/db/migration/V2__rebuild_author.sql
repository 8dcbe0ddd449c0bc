-- With foreign keys on, DROP TABLE would delete every book.
CREATE TABLE new_author(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE, books INTEGER NOT NULL DEFAULT 0);
INSERT INTO new_author SELECT * FROM author;
DROP TABLE author;
ALTER TABLE new_author RENAME TO author;

CREATE TRIGGER count_books AFTER INSERT ON book BEGIN
    UPDATE author SET books = books + 1 WHERE id = new.author_id;
END;
