CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, a CHECK (a <> "bad"));
CREATE TABLE child(p REFERENCES parent);
INSERT INTO parent VALUES (1, 'one'), (2, 'two'), (9, 'gone');
DELETE FROM parent WHERE id = 9;
INSERT INTO child VALUES (1);
-- Virtual tables
CREATE VIRTUAL TABLE docs USING fts5(a, locale=1);
INSERT INTO docs(rowid, a) VALUES (7, 'seven');
CREATE VIRTUAL TABLE words USING fts5vocab(docs, row);
CREATE VIRTUAL TABLE f USING fts5(a, content=parent);
INSERT INTO f(rowid, a) VALUES (2, 'two');
CREATE TABLE f_content(mine);
INSERT INTO f_content VALUES (42);
CREATE VIRTUAL TABLE bare USING fts5(a, content='');
INSERT INTO bare(rowid, a) VALUES (5, 'five');
CREATE VIRTUAL TABLE r USING rtree(id, x0, x1);
INSERT INTO r VALUES (3, 1, 2);
ANALYZE child;
VACUUM;
