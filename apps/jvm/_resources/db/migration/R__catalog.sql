DROP VIEW IF EXISTS catalog;
CREATE VIEW catalog AS SELECT name, title FROM book JOIN author ON author.id = author_id;
