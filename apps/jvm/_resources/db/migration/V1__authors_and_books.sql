CREATE TABLE author(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL, books INTEGER NOT NULL DEFAULT 0);
CREATE TABLE book(
    id INTEGER PRIMARY KEY,
    author_id INTEGER NOT NULL REFERENCES author(id) ON DELETE CASCADE,
    title TEXT NOT NULL UNIQUE,
    published TIMESTAMP
);
INSERT INTO author(name, books) VALUES ('first', 1);
INSERT INTO book(author_id, title) VALUES (last_insert_rowid(), 'before the rebuild');
