// SQLite-style sessions, and multi-statement scripts.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { AbortError, Session } from "quorumlite";
import { HANG, directory, standalone } from "./support.mjs";

const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c";

async function withTable(t, options) {
  const node = await standalone(t, options);
  await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
  return node;
}

const count = async (from) => (await from.query("SELECT count(*) AS n FROM t"))[0].n;

test("a session takes transaction control as text", async (t) => {
  const node = await withTable(t);
  const session = node.session();
  await session.execute("BEGIN");
  const result = await session.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"]);
  assert.equal(result.rows[0].v, "a");
  assert.equal(session.inTransaction, true);
  assert.deepEqual((await session.execute("SELECT count(*) AS n FROM t")).rows, [{ n: 1 }]);
  assert.equal(await count(node), 0);
  await session.execute("COMMIT");
  assert.equal(session.inTransaction, false);
  assert.deepEqual([session.lastInsertRowid, session.changes, session.totalChanges], [1, 1, 1]);
  assert.deepEqual((await session.execute("SELECT last_insert_rowid() AS id")).rows, [{ id: 1 }]);
  await assert.rejects(session.execute("ROLLBACK"), {
    kind: "Sql",
    message: /no transaction is active/,
  });

  await session.execute("BEGIN");
  const batch = await session.executeBatch([
    ["INSERT INTO t(v) VALUES (?)", [1]],
    "INSERT INTO t(v) VALUES (2)",
  ]);
  assert.equal(batch.length, 2);
  // An open transaction is rolled back.
  await session[Symbol.asyncDispose]();
  await session.close();
  assert.equal(await count(node), 1);
  await assert.rejects(session.execute("SELECT 1"), { kind: "Closed" });
  assert.throws(() => new Session(), TypeError);
});

test("statements of a session run in the order of the calls", async (t) => {
  const node = await withTable(t);
  const session = node.session();
  void session.execute("BEGIN");
  for (let i = 0; i < 20; i++) {
    void session.execute("INSERT INTO t(v) SELECT count(*) FROM t");
  }
  void session.execute("COMMIT");
  await session.close();
  const rows = await node.query("SELECT v FROM t ORDER BY id");
  assert.deepEqual(
    rows.map(({ v }) => v),
    Array.from({ length: 20 }, (_, i) => i),
  );
});

test("an aborted statement rolls back its transaction", async (t) => {
  const node = await withTable(t);
  const session = node.session();
  await session.executeBatch(["INSERT INTO t(v) VALUES (1)"]);
  await session.execute("BEGIN");
  await session.execute("DELETE FROM t");
  for (let begun = false; !begun;) {
    const signal = AbortSignal.timeout(50);
    await assert.rejects(session.execute(ENDLESS, [], { signal }), AbortError);
    // On a busy machine the abort may precede the statement, which then has no effect.
    await session.execute("SELECT * FROM t").catch((e) => {
      assert.equal(e.code, "CANCELLED");
      begun = true;
    });
  }
  assert.equal(session.inTransaction, false);
  assert.equal(await count(node), 1);
});

test("a session sees what another one has written, and its options are checked", async (t) => {
  const node = await withTable(t, { bigint: true });
  const session = node.session({ timeoutMs: HANG, idleTimeoutMs: HANG, totalTimeoutMs: HANG });
  await session.execute("INSERT INTO t(v) VALUES (1)");
  assert.equal(session.lastInsertRowid, 1n);
  const other = node.session({ consistency: "none", after: session.index });
  assert.deepEqual((await other.execute("SELECT v FROM t")).rows, [{ v: 1n }]);
  assert.throws(() => node.session({ consistency: "some" }), { kind: "Config" });
  assert.throws(() => node.session({ retries: 1 }), TypeError);
  assert.throws(() => node.session({ after: -1 }), RangeError);
});

test("waiting for the write lock times out, can be aborted, and leaves timers running", async (t) => {
  const node = await withTable(t, { nodeId: "a" });
  const holder = node.session({ transactionMode: "immediate" });
  await holder.execute("BEGIN");
  await assert.rejects(node.session({ busyTimeoutMs: 0 }).execute("BEGIN EXCLUSIVE"), {
    kind: "Busy",
    code: "SQLITE_BUSY",
    message: /^database is locked/,
  });
  const [aborted, next] = [1, 2].map(() => node.session({ busyTimeoutMs: 30_000 }));
  const signal = AbortSignal.timeout(50);
  await assert.rejects(
    aborted.execute("INSERT INTO t(v) VALUES ('aborted')", [], { signal }),
    AbortError,
  );
  await aborted.close();
  const waiting = next.execute("INSERT INTO t(v) VALUES ('next')");
  await holder.execute("INSERT INTO t(v) VALUES ('holder')");
  await holder.execute("COMMIT");
  await waiting;
  assert.deepEqual((await node.query("SELECT v FROM t ORDER BY id")).arrays, [
    ["holder"],
    ["next"],
  ]);
  assert.throws(() => node.session({ transactionMode: "soon" }), {
    code: "CONFIG_INVALID",
  });
});

test("statements are described", async (t) => {
  const node = await withTable(t);
  const session = node.session();
  assert.deepEqual(await session.describe("SELECT id, v + ? FROM t WHERE v = :v; SELECT 'é'"), {
    parameters: [null, ":v"],
    columns: [
      { name: "id", declaredType: "INTEGER", origin: "id", table: "t", database: "main" },
      { name: "v + ?", declaredType: null, origin: null, table: null, database: null },
    ],
    readOnly: true,
    tail: " SELECT 'é'",
  });
  assert.equal((await session.describe("DELETE FROM t")).readOnly, false);
});

test("a script runs from text and from a file", async (t) => {
  const node = await withTable(t);
  const script = "INSERT INTO t(v) VALUES ('a;b');\nINSERT INTO t(v) VALUES (2), (3);";
  const { index, ...summary } = await node.executeScript(script);
  assert.deepEqual(summary, { statements: 2, rowsAffected: 3, commands: 1 });
  assert.equal(index, node.status().appliedIndex);
  const dir = directory(t);
  const path = join(dir, "script.sql");
  writeFileSync(path, script);
  assert.equal((await node.executeScriptFile(pathToFileURL(path))).rowsAffected, 3);
  writeFileSync(path, `${script}\nINSERT INTO nowhere VALUES (1);`);
  await assert.rejects(node.executeScriptFile(path, { timeoutMs: 30_000 }), {
    kind: "Sql",
    message: /line 3: no such table: nowhere/,
  });
  assert.equal(await count(node), 6);
  await assert.rejects(node.executeScriptFile(join(dir, "none.sql")), { code: "DISK_ERROR" });
});
