// Transactions in Kysely, Drizzle and Prisma: problems reported against other SQLite drivers.

import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { CompiledQuery, Kysely } from "kysely";
import { open } from "quorumlite";
import { drizzle } from "quorumlite/drizzle";
import { QuorumliteDialect } from "quorumlite/kysely";
import { PrismaQuorumlite } from "quorumlite/prisma";
import { directory } from "./support.mjs";

/** Each returns `transaction(work)`. `work` receives a function from SQL to its first row. */
const DRIVERS = {
  Kysely(node) {
    const db = new Kysely({ dialect: new QuorumliteDialect({ node }) });
    const run = (tx) => async (sql) =>
      Object.values((await tx.executeQuery(CompiledQuery.raw(sql))).rows[0] ?? {});
    return (work) => db.transaction().execute((tx) => work(run(tx)));
  },
  Drizzle(node) {
    const db = drizzle(node);
    return (work) => db.transaction((tx) => work(async (sql) => (await tx.values(sql))[0]));
  },
  async Prisma(_node, dir, t) {
    const adapter = await new PrismaQuorumlite({ dir, node: PATIENT }).connect();
    t.after(() => adapter.dispose());
    return async (work) => {
      const tx = await adapter.startTransaction();
      try {
        await work(async (sql) => (await tx.queryRaw({ sql, args: [], argTypes: [] })).rows[0]);
      } catch (e) {
        await tx.rollback();
        throw e;
      }
      await tx.commit();
    };
  },
};
const PATIENT = { timeoutMs: 60_000 };

async function counter(t, driver) {
  const dir = join(directory(t), "n");
  const node = await open(dir, PATIENT);
  t.after(() => node.close());
  await node.executeScript("CREATE TABLE t(n UNIQUE); INSERT INTO t VALUES (0)");
  const all = async () => (await node.query("SELECT n FROM t")).arrays.flat();
  return { node, all, transaction: await driver(node, dir, t) };
}

describe("transactions", { concurrency: true }, () => {
  for (const [name, driver] of Object.entries(DRIVERS)) {
    test(`${name}: a burst on one row succeeds beyond the reservation timeout`, async (t) => {
      const { all, transaction } = await counter(t, driver);
      const raise = async (run) => {
        const [n] = await run("SELECT n FROM t");
        await sleep(50);
        await run(`UPDATE t SET n = ${n + 1}`);
      };
      const ends = await Promise.allSettled(Array.from({ length: 100 }, () => transaction(raise)));
      const done = ends.filter(({ status }) => status === "fulfilled").length;
      assert.deepEqual(await all(), [done]);
      // A transaction stalled for a second lets the next one start, and may conflict with it.
      assert.ok(done >= 95, `${done} of 100`);
    });

    test(`${name}: a transaction that awaits another does not deadlock`, async (t) => {
      const { all, transaction } = await counter(t, driver);
      await transaction(() => transaction((run) => run("UPDATE t SET n = 1")));
      assert.deepEqual(await all(), [1]);
    });

    test(`${name}: nothing is written after an error rolls the transaction back`, async (t) => {
      const { all, transaction } = await counter(t, driver);
      const writes = ["INSERT OR ROLLBACK INTO t VALUES (0)", "INSERT INTO t VALUES (1)"];
      await assert.rejects(transaction((run) => Promise.allSettled(writes.map(run))));
      assert.deepEqual(await all(), [0]);
    });

    test(`${name}: a failed commit does not affect the next transaction`, async (t) => {
      const { node, all, transaction } = await counter(t, driver);
      const overtaken = async (run) => {
        await run("UPDATE t SET n = n + 10 RETURNING n");
        await node.execute("UPDATE t SET n = 1");
      };
      await assert.rejects(
        transaction(overtaken),
        (e) => e.kind === "Conflict" || e.code === "P2034",
      );
      await transaction((run) => run("INSERT INTO t VALUES (2)"));
      assert.deepEqual(await all(), [1, 2]);
    });
  }
});
