// quorumlite/kysely on a cluster. Kysely's own tests run with make node-suites.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Kysely, Migrator, SqliteDialect, sql } from "kysely";
import Database from "quorumlite/compat";
import { QuorumliteDialect } from "quorumlite/kysely";
import { cluster, standalone } from "./support.mjs";

function kysely(t, node, config = {}) {
  const db = new Kysely({ dialect: new QuorumliteDialect({ node, ...config }) });
  t.after(() => db.destroy());
  return db;
}

const COUNTER = "CREATE TABLE t(n); INSERT INTO t VALUES (1)";

test("members migrate concurrently, and each migration runs once", async (t) => {
  const nodes = [...(await cluster(t)).values()];
  const ran = [];
  const migration = (name) => ({
    async up(db) {
      ran.push(name);
      await db.schema.createTable(name).addColumn("id", "integer").execute();
    },
  });
  const provider = { getMigrations: async () => ({ a: migration("a"), b: migration("b") }) };
  const results = await Promise.all(
    nodes.map((node) => new Migrator({ db: kysely(t, node), provider }).migrateToLatest()),
  );
  for (const { error } of results) assert.ifError(error);
  assert.deepEqual(ran, ["a", "b"]);

  // The lease of a process that has died.
  await nodes[0].execute("UPDATE kysely_migration_lock SET is_locked = unixepoch() - 1");
  const more = {
    getMigrations: async () => ({ ...(await provider.getMigrations()), c: migration("c") }),
  };
  assert.ifError(
    (await new Migrator({ db: kysely(t, nodes[1]), provider: more }).migrateToLatest()).error,
  );
  assert.deepEqual(ran, ["a", "b", "c"]);
});

test("an open transaction blocks no other caller, and throws on conflict", async (t) => {
  const node = await standalone(t);
  await node.executeScript(COUNTER);
  const own = kysely(t, node, { transactionMode: "optimistic" });
  const theirs = new Kysely({ dialect: new SqliteDialect({ database: new Database(node) }) });
  const overtaken = (db) =>
    db.transaction().execute(async (tx) => {
      const { n } = await tx.selectFrom("t").select("n").executeTakeFirstOrThrow();
      await tx.updateTable("t").set({ n: -n }).execute();
      await own
        .updateTable("t")
        .set({ n: sql`n + 1` })
        .execute();
    });
  await assert.rejects(overtaken(own), { kind: "Conflict" });
  await assert.rejects(overtaken(theirs), { code: "SQLITE_BUSY" });
  assert.deepEqual(await own.selectFrom("t").selectAll().execute(), [{ n: 3 }]);
});

test("an abandoned transaction does not capture later writes", async (t) => {
  const node = await standalone(t);
  await node.executeScript(COUNTER);
  const db = kysely(t, node);
  await sql`begin`.execute(db);
  await db.insertInto("t").values({ n: 2 }).execute();
  await db.destroy();
  assert.equal((await node.query("SELECT * FROM t")).length, 2);
});

test("an infinite result can be streamed", async (t) => {
  const db = kysely(t, await standalone(t));
  const endless = db
    .withRecursive("n(i)", (q) => q.selectNoFrom(sql`1`.as("i")).unionAll(sql`select i + 1 from n`))
    .selectFrom("n")
    .select("i");
  let count = 0;
  for await (const { i } of endless.stream(7)) {
    assert.equal(i, ++count);
    if (count === 1500) break;
  }
  assert.equal(count, 1500);
});

test("a stream reads the temporary table of its connection", async (t) => {
  const node = await standalone(t);
  await node.executeScript(COUNTER);
  const rows = [];
  await kysely(t, node)
    .connection()
    .execute(async (db) => {
      await sql`CREATE TEMP TABLE t AS SELECT 2 AS n`.execute(db);
      for await (const row of db.selectFrom("t").selectAll().stream()) rows.push(row.n);
    });
  assert.deepEqual(rows, [2]);
});

test("concurrent statements never miss a temporary table", async (t) => {
  const node = await standalone(t);
  await node.executeScript("CREATE TABLE t(a); INSERT INTO t VALUES (1)");
  const db = kysely(t, node);
  const run = (...texts) => Promise.all(texts.map((text) => sql.raw(text).execute(db)));
  await run("SELECT 1", "SELECT 2");
  await run("CREATE TEMP TABLE t(a)");
  await run("SELECT 1", "DELETE FROM t", "INSERT INTO t VALUES (2)");
  assert.deepEqual(await db.selectFrom("t").selectAll().execute(), [{ a: 2 }]);
  await run("DROP TABLE t", "SELECT 1");
  // Two concurrent connections again.
  const rows = await db.connection().execute(() => db.selectFrom("t").selectAll().execute());
  assert.deepEqual(rows, [{ a: 1 }]);
});
