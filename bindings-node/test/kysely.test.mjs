// quorumlite/kysely on a cluster. Kysely's own tests run with make node-suites.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { CamelCasePlugin, CompiledQuery, Kysely, sql } from "kysely";
import { Migrator } from "kysely/migration";
import { QuorumliteDialect, watch } from "quorumlite/kysely";
import { SLOW, cluster, standalone } from "./support.mjs";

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

  // A node that closes while it has the lock does not block the others.
  await nodes[2].lock("kysely_migration_lock", { ttlMs: 1000 });
  await nodes[2].close();
  const more = {
    getMigrations: async () => ({ ...(await provider.getMigrations()), c: migration("c") }),
  };
  assert.ifError(
    (await new Migrator({ db: kysely(t, nodes[1]), provider: more }).migrateToLatest()).error,
  );
  assert.deepEqual(ran, ["a", "b", "c"]);
});

test("an optimistic transaction blocks no other caller, and throws on conflict", async (t) => {
  const node = await standalone(t);
  await node.executeScript(COUNTER);
  const own = kysely(t, node, { transactionMode: "optimistic" });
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
  assert.deepEqual(await own.selectFrom("t").selectAll().execute(), [{ n: 2 }]);
});

test("six clients on three nodes commit every transaction without retries", async (t) => {
  const nodes = [...(await cluster(t)).values()];
  await nodes[0].executeScript(`${COUNTER}; CREATE TABLE seen(id INTEGER PRIMARY KEY, n)`);
  const clients = [...nodes, ...nodes].map((node) => kysely(t, node));
  const increment = async (tx) => {
    const { n } = await tx.selectFrom("t").select("n").executeTakeFirstOrThrow();
    const { insertId } = await tx.insertInto("seen").values({ n }).executeTakeFirstOrThrow();
    assert.equal(insertId, BigInt(n));
    await tx
      .updateTable("t")
      .set({ n: n + 1 })
      .execute();
  };
  await Promise.all(
    clients.map(async (db) => {
      for (let i = 0; i < 10; i++) await db.transaction().execute(increment);
    }),
  );
  for (const db of clients)
    assert.deepEqual(await db.selectFrom("t").selectAll().execute(), [{ n: 61 }]);
});

test("a read sees a write that another node has acknowledged", async (t) => {
  const nodes = [...(await cluster(t)).values()];
  await nodes[0].executeScript(COUNTER);
  const clients = nodes.map((node) => kysely(t, node));
  for (let n = 0; n < 30; n++) {
    await clients[n % 3].updateTable("t").set({ n }).execute();
    assert.deepEqual(await clients[(n + 1) % 3].selectFrom("t").selectAll().execute(), [{ n }]);
  }
});

test("a read-only transaction does not wait for the write lock, and destroy() cancels a wait", async (t) => {
  const node = await standalone(t);
  const holder = node.session();
  await holder.execute("BEGIN IMMEDIATE");
  const db = kysely(t, node);
  await db
    .transaction()
    .setAccessMode("read only")
    .execute((tx) => sql`SELECT 1`.execute(tx));
  const waiting = assert.rejects(
    db.transaction().execute(async () => {}),
    { name: "AbortError" },
  );
  while (node.status().writeLockWaiters !== 1) await sleep(1, null, { signal: t.signal });
  await db.destroy();
  await waiting;
  await holder.execute("COMMIT");
});

test(
  "a transaction reads and streams 70 MiB, and writes after leaving a stream",
  SLOW,
  async (t) => {
    const node = await standalone(t);
    await node.executeScript("CREATE TABLE t(n)");
    const numbers = Array.from({ length: 70 }, (_, n) => n);
    await kysely(t, node)
      .transaction()
      .execute(async (tx) => {
        await tx
          .insertInto("t")
          .values(numbers.map((n) => ({ n })))
          .execute();
        const large = tx.selectFrom("t").select(["n", sql`zeroblob(1 << 20)`.as("blob")]);
        assert.deepEqual(
          (await large.execute()).map(({ n }) => n),
          numbers,
        );
        const streamed = [];
        for await (const { n } of large.stream(3)) if (streamed.push(n) === 67) break;
        assert.deepEqual(streamed, numbers.slice(0, 67));
        await tx.deleteFrom("t").execute();
        assert.deepEqual(await large.execute(), []);
      });
  },
);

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

test("a live query has the results of its plugins, and writes of any node", async (t) => {
  const [first, second] = (await cluster(t)).values();
  await first.executeScript("CREATE TABLE person(first_name); INSERT INTO person VALUES ('ann')");
  const onCreateConnection = (connection) =>
    connection.executeQuery(CompiledQuery.raw("PRAGMA cache_size = 10"));
  const db = kysely(t, second, { onCreateConnection }).withPlugin(new CamelCasePlugin());
  const live = await watch(db.selectFrom("person").selectAll().where("firstName", "!=", "eve"));
  assert.deepEqual(await live.next(), [{ firstName: "ann" }]);
  await first.execute("INSERT INTO person VALUES ('bob'), ('eve')");
  assert.deepEqual(await live.next(), [{ firstName: "ann" }, { firstName: "bob" }]);
  await live.close();
});

test(
  "a thousand transactions at once succeed with few threads",
  { ...SLOW, ...(process.platform !== "linux" && { skip: "reads /proc" }) },
  async (t) => {
    const node = await standalone(t, { timeoutMs: 10_000 });
    await node.executeScript(COUNTER);
    const other = await node.createDatabase("other");
    await other.executeScript(COUNTER);
    const threads = () => readdirSync("/proc/self/task").length;
    const before = threads();
    let [most, ended] = [before, 0];
    const increment = (db) =>
      db.transaction().execute(async (tx) => {
        await sql`UPDATE t SET n = n + 1`.execute(tx);
        await sleep(20);
        most = Math.max(most, threads());
      });

    const db = kysely(t, node);
    const all = Promise.all(Array.from({ length: 1000 }, () => increment(db).then(() => ended++)));
    await increment(kysely(t, other));
    assert.ok(ended < 500, `the other database has waited for ${ended} transactions`);
    await all;
    assert.deepEqual((await sql`SELECT n FROM t`.execute(db)).rows, [{ n: 1001 }]);
    // Earlier tests have left their threads, and a new process has about 20.
    assert.ok(most - before < 30, `${most - before} more threads`);
  },
);
