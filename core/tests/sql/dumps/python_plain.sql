BEGIN TRANSACTION;
CREATE TABLE child(p REFERENCES parent);
INSERT INTO "child" VALUES(1);
CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, a CHECK (a <> "bad"));
INSERT INTO "parent" VALUES(1,'one');
INSERT INTO "parent" VALUES(2,'two');
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('parent',9);
COMMIT;
