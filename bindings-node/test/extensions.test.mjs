// Loading extensions through the drivers. bindings-python/tests/test_extensions.py loads a real one.

import assert from "node:assert/strict";
import { test } from "node:test";
import Database from "quorumlite/compat";
import { DatabaseSync } from "quorumlite/sqlite";

const SQLITE_VEC = "node_modules/sqlite-vec-linux-x64/vec0.so";

for (const [Driver, code] of [
  [Database, "SQLITE_ERROR"],
  [DatabaseSync, "ERR_LOAD_SQLITE_EXTENSION"],
]) {
  test(`sqlite-vec is built in, and a missing library is ${code}`, (t) => {
    const db = new Driver(":memory:", { allowExtension: true });
    t.after(() => db.close());
    db.loadExtension(SQLITE_VEC);
    db.exec("CREATE VIRTUAL TABLE v USING vec0(e float[2])");
    db.prepare("INSERT INTO v VALUES (?, ?)").run(7n, new Float32Array([3, 4]));
    const nearest = db.prepare("SELECT rowid, distance FROM v WHERE e MATCH ? AND k = 1");
    assert.deepEqual({ ...nearest.get("[0, 0]") }, { rowid: 7, distance: 5 });
    assert.throws(() => db.loadExtension("missing"), { code });
  });
}

test("node:sqlite loads extensions only if allowed", (t) => {
  const db = new DatabaseSync(":memory:");
  t.after(() => db.close());
  assert.throws(() => db.enableLoadExtension(true), { code: "ERR_INVALID_STATE" });
  assert.throws(() => db.loadExtension(SQLITE_VEC), { code: "ERR_INVALID_STATE" });
});
