export const HTML = '<b id="stored">bold</b><img src="stored.png">';

const numbers = (count: number) =>
  `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`;

export const SHOP = `
CREATE TABLE customer (
  id INTEGER PRIMARY KEY,
  name TEXT NOT NULL,
  city TEXT DEFAULT 'Lisbon',
  balance REAL,
  joined DATE
);
CREATE INDEX customer_city ON customer (city);
CREATE VIEW city_totals AS SELECT city, count(*) AS customers FROM customer GROUP BY city;
CREATE TRIGGER keep_first BEFORE DELETE ON customer WHEN old.id = 1
BEGIN SELECT RAISE(ABORT, 'the first customer stays'); END;
${numbers(250)} INSERT INTO customer SELECT i,
  ('["Ada","Bruno","Chen","Dara","Emil","Farah","Goro"]' ->> (i % 7)) || ' ' ||
    ('["Okafor","Lindqvist","Moreau","Tanaka","Silva"]' ->> (i % 5)),
  '["Oslo","Kyoto","Quito","Accra"]' ->> (i % 4),
  iif(i % 9, i * 7919 % 4000 / 4.0, NULL),
  date('2024-01-01', (i * 3) || ' days') FROM n;

CREATE TABLE sample (id INTEGER PRIMARY KEY, value);
INSERT INTO sample VALUES (1, -9223372036854775808), (2, 1.0), (3, NULL), (4, 'NULL'), (5, ''),
  (6, x'00ff'), (7, '${HTML}'), (8, hex(zeroblob(500))),
  (9007199254740992, 'even'), (9007199254740993, 'odd');

CREATE TABLE "odd ""name""" (a BLOB, b TEXT, "order" TEXT, PRIMARY KEY (b, a)) WITHOUT ROWID;
INSERT INTO "odd ""name""" VALUES (x'01', 'x''01''', 'first'), (x'02', 'x''01''', 'second');`;

export const READINGS = "CREATE TABLE reading (id INTEGER PRIMARY KEY, sensor INTEGER)";
export const ADD_100_000_READINGS = `${numbers(100_000)} INSERT INTO reading (sensor) SELECT i % 1000 FROM n`;
