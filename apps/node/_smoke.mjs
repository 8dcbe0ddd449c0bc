// Transactions, errors, a user-defined function and an iterator on node:sqlite, for other runtimes.

import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { concurrently, result } from "./_support.mjs";

const db = new DatabaseSync("app.db");
db.exec("PRAGMA journal_mode = WAL; CREATE TABLE item(id INTEGER PRIMARY KEY, data BLOB)");
db.function("twice", (n) => 2 * n);
const insert = db.prepare("INSERT INTO item VALUES (?, ?)");
await concurrently(1, 2000, (i) => {
  db.exec("BEGIN");
  insert.run(i, Uint8Array.of(i));
  assert.throws(() => insert.run(i, null), /UNIQUE constraint failed/);
  db.exec(i % 3 === 0 ? "ROLLBACK" : "COMMIT");
});
const rows = db.prepare("SELECT twice(id) AS n, data FROM item ORDER BY id").iterate();
result(Array.from(rows, ({ n, data }) => [n, ...data]));
db.close();
