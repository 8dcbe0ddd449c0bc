import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "quorumlite";

test("databases are created, migrated, named in tokens and dropped", async (t) => {
  const migrations = mkdtempSync(join(tmpdir(), "migrations-"));
  const node = await open(join(migrations, ".node"), {
    listen: "127.0.0.1:0",
    secret: "of the test",
  });
  t.after(() => node.close().then(() => rmSync(migrations, { recursive: true })));
  writeFileSync(join(migrations, "1_t.sql"), "CREATE TABLE t(a)");
  const ann = await node.createDatabase("users/ann", { migrations });
  await node.createDatabase("users/bob");
  await ann.execute("INSERT INTO t VALUES (1)");
  await ann.close();

  /** @type {number[]} */
  const done = [];
  const migrated = await node.migrateDatabases("users/*", migrations, {
    progress: (now) => done.push(now.done),
  });
  assert.deepEqual([migrated, done], [1, [1, 2]]);
  assert.equal((await (await node.database("users/ann")).query("SELECT * FROM t")).length, 1);
  assert.equal((await (await node.database("users/bob")).query("SELECT * FROM t")).length, 0);

  await node.issueToken("phone", { databases: ["users/ann"] });
  assert.deepEqual((await node.tokens())[0]?.databases, ["users/ann"]);
  await node.dropDatabase("users/bob");
  assert.deepEqual(await node.databases(), ["main", "users/ann"]);
  await assert.rejects(node.database("users/bob"), { code: "CONFIG_DATABASE_UNKNOWN" });
});
