// Transactions in Kysely, Drizzle and Prisma: problems reported against other SQLite drivers.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { CompiledQuery, Kysely } from "kysely";
import { open } from "quorumlite";
import { drizzle } from "quorumlite/drizzle";
import { QuorumliteDialect } from "quorumlite/kysely";
import { PrismaQuorumlite } from "quorumlite/prisma";
import { SLOW, directory } from "./support.mjs";

/** Each returns `transaction(work)`. `work` receives a function from SQL to its first row. */
const DRIVERS = {
  Kysely(node, session) {
    const db = new Kysely({ dialect: new QuorumliteDialect({ node, session }) });
    const run = (tx) => async (sql) =>
      Object.values((await tx.executeQuery(CompiledQuery.raw(sql))).rows[0] ?? {});
    return (work) => db.transaction().execute((tx) => work(run(tx)));
  },
  Drizzle(node, session) {
    const db = drizzle(node, { session });
    return (work) => db.transaction((tx) => work(async (sql) => (await tx.values(sql))[0]));
  },
  async Prisma(_node, session, dir, t) {
    const adapter = await new PrismaQuorumlite({ dir, node: PATIENT, session }).connect();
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

/** Prisma wraps the node's error. */
const hasCode = (code) => (e) => (e.cause?.originalCode ?? e.code) === code;

async function counter(t, driver, session) {
  const dir = join(directory(t), "n");
  const node = await open(dir, PATIENT);
  t.after(() => node.close());
  await node.executeScript("CREATE TABLE t(n UNIQUE); INSERT INTO t VALUES (0)");
  const all = async () => (await node.query("SELECT n FROM t")).arrays.flat();
  return { node, all, transaction: await driver(node, session, dir, t) };
}

test("Prisma: a missing table is reported as by either of Prisma's adapters", async () => {
  for (const [libsqlErrors, ...expected] of [
    [false, "TableDoesNotExist", "no such table: t"],
    [true, "sqlite", "SQLITE_ERROR: no such table: t"],
  ]) {
    const adapter = await new PrismaQuorumlite({ dir: ":memory:", libsqlErrors }).connect();
    const { cause } = await adapter.executeScript("DELETE FROM t").catch((e) => e);
    await adapter.dispose();
    assert.deepEqual([cause.kind, cause.originalMessage], expected);
  }
});

describe("transactions", { concurrency: true }, () => {
  for (const [name, driver] of Object.entries(DRIVERS)) {
    test(`${name}: a burst that outlasts SQLite's usual busy timeout succeeds`, SLOW, async (t) => {
      const { all, transaction } = await counter(t, driver);
      const raise = async (run) => {
        const [n] = await run("SELECT n FROM t");
        await sleep(20);
        await run(`UPDATE t SET n = ${n + 1}`);
      };
      await Promise.all(Array.from({ length: 300 }, () => transaction(raise)));
      assert.deepEqual(await all(), [300]);
    });

    test(`${name}: a transaction that awaits another loses the lock after its idle timeout`, async (t) => {
      const { node, all, transaction } = await counter(t, driver, { idleTimeoutMs: 1000 });
      // Like a job in a queue, it does not run in the context of its caller.
      const job = AsyncResource.bind(() =>
        node.transaction((tx) => tx.execute("UPDATE t SET n = n + 1")),
      );
      const outer = async (run) => {
        await run("INSERT INTO t VALUES (7)");
        await job();
      };
      await assert.rejects(transaction(outer), hasCode("BUSY_WRITE_LOCK_LOST"));
      assert.deepEqual(await all(), [1]);
    });

    test(`${name}: a transaction fails after the busy timeout`, async (t) => {
      const { all, transaction } = await counter(t, driver, { busyTimeoutMs: 10 });
      const otherRequest = AsyncResource.bind(() => transaction(async () => {}));
      await transaction(async (run) => {
        await assert.rejects(otherRequest(), hasCode("SQLITE_BUSY"));
        await run("UPDATE t SET n = 1");
      });
      assert.deepEqual(await all(), [1]);
    });

    test(`${name}: a deferred foreign key violation rolls back and releases the lock`, async (t) => {
      const { node, all, transaction } = await counter(t, driver);
      await node.execute("CREATE TABLE child(n REFERENCES t(n) DEFERRABLE INITIALLY DEFERRED)");
      await assert.rejects(
        transaction((run) => run("INSERT INTO child VALUES (1)")),
        hasCode("SQLITE_CONSTRAINT_FOREIGNKEY"),
      );
      await transaction((run) => run("INSERT INTO t SELECT count(*) + 1 FROM child"));
      assert.deepEqual(await all(), [0, 1]);
    });

    test(`${name}: nothing is written after an error rolls the transaction back`, async (t) => {
      const { all, transaction } = await counter(t, driver);
      const writes = ["INSERT OR ROLLBACK INTO t VALUES (0)", "INSERT INTO t VALUES (1)"];
      await assert.rejects(transaction((run) => Promise.allSettled(writes.map(run))));
      assert.deepEqual(await all(), [0]);
    });

    test(`${name}: a failed commit does not affect the next transaction`, async (t) => {
      const { node, all, transaction } = await counter(t, driver, {
        transactionMode: "optimistic",
      });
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
