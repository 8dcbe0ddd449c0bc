CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT, height REAL, picture BLOB);
INSERT INTO person VALUES
  (1, 'ann', 0.5, x'6869'),
  (2, 'it''s "bob", yes', 1e20, NULL),
  (3, 'two
lines', -2.5, x''),
  (4, '', 1e-7, 'é');
CREATE INDEX by_name ON person(name);
CREATE TABLE pet(owner REFERENCES person, name);
.tables
.indexes person
.schema pet
SELECT * FROM person;
.headers on
SELECT id, name FROM person WHERE id = 1; SELECT 2 AS two;
.nullvalue nothing
SELECT NULL AS a, '' AS b;
.separator " - "
SELECT 1 AS a, 2 AS b;
.mode csv
SELECT * FROM person;
.mode list
.mode tabs
SELECT id, name FROM person WHERE id < 2;
.mode quote
SELECT id, name, picture FROM person ORDER BY id;
.mode json
SELECT id, name FROM person ORDER BY id;
SELECT 1 WHERE 0;
.mode csv
.mode line
SELECT id, name FROM person WHERE id < 3 ORDER BY id;
.mode insert person
SELECT id, name FROM person WHERE id < 3 ORDER BY id;
.headers off
.nullvalue ""
SELECT * FROM person WHERE id = 1;
.mode markdown
SELECT * FROM person;
.mode table
SELECT id, name FROM person WHERE id < 3 ORDER BY id;
SELECT id, name FROM person ORDER BY id;
.mode box
SELECT id, name, height FROM person ORDER BY id;
SELECT 'a text that is longer than the sixty characters which a column may take' AS long, 'x' AS short;
.headers on
.mode column
SELECT id, name FROM person WHERE id < 3 ORDER BY id;
SELECT id, name FROM person ORDER BY id;
.headers off
SELECT id, name FROM person WHERE id < 3 ORDER BY id;
.mode
.mode list
.changes on
UPDATE person SET name = 'eve' WHERE id < 3;
.changes off
.print one 'two  three' "four\tfive"
.echo on
SELECT 'done';
.echo off
EXPLAIN QUERY PLAN SELECT * FROM person ORDER BY height;
