// Another SQLite library in the same process: that of Node.js itself, from version 22.13 on.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "quorumlite";
import { directory } from "./support.mjs";

const sqlite = await import("node:sqlite").catch(() => undefined);
const skip = sqlite === undefined && "this Node.js has no node:sqlite";

test("a second library finds the file locked and does no damage", { skip }, async (t) => {
  const dir = join(directory(t), "n");
  const file = join(dir, "state", "quorumlite.replica");
  const look = () => {
    const other = new sqlite.DatabaseSync(file);
    try {
      assert.throws(() => other.prepare("SELECT count(*) FROM t").all(), /database is locked/);
    } finally {
      other.close();
    }
  };
  let node = await open(dir);
  await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
  for (let i = 0; i < 6; i++) {
    await node.execute(
      `INSERT INTO t(v) WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s LIMIT 10000)
       SELECT i FROM s`,
    );
    look();
  }
  await node.close();
  node = await open(dir);
  assert.deepEqual((await node.query("SELECT count(*) FROM t")).arrays, [[60000]]);
  await node.close();
});
