// Run by concurrency.mjs. Six clients on three nodes increment one counter, with default settings
// and no retries. Each client is a worker, because a synchronous driver blocks its thread.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { Worker, isMainThread, parentPort, workerData } from "node:worker_threads";
import Database from "better-sqlite3";
import { open } from "quorumlite";
import { freeAddresses } from "./support.mjs";

const ROUNDS = 50;
const TABLES = `
  CREATE TABLE counter(id INTEGER PRIMARY KEY, n INTEGER); INSERT INTO counter VALUES (1, 0);
  CREATE TABLE limits(key TEXT PRIMARY KEY, points INTEGER, expire INTEGER)`;

/** Each returns a function that increments the counter in a transaction and returns its value. */
const CLIENTS = {
  async Kysely(dir) {
    const { Kysely, SqliteDialect } = await import("kysely");
    const db = new Kysely({ dialect: new SqliteDialect({ database: new Database(dir) }) });
    return () =>
      db.transaction().execute(async (tx) => {
        const { n } = await tx.selectFrom("counter").select("n").executeTakeFirstOrThrow();
        await tx
          .updateTable("counter")
          .set({ n: n + 1 })
          .execute();
        return n + 1;
      });
  },
  async MikroORM(dir) {
    const { EntitySchema, MikroORM } = await import("@mikro-orm/better-sqlite");
    const properties = { id: { type: "integer", primary: true }, n: { type: "integer" } };
    const Counter = new EntitySchema({ name: "Counter", properties });
    const orm = await MikroORM.init({ dbName: dir, entities: [Counter] });
    return () =>
      orm.em.fork().transactional(async (em) => ++(await em.findOneOrFail(Counter, 1)).n);
  },
  async "rate-limiter-flexible"(dir) {
    const { RateLimiterSQLite } = (await import("rate-limiter-flexible")).default;
    const limiter = new RateLimiterSQLite({
      storeClient: new Database(dir),
      storeType: "better-sqlite3",
      tableName: "limits",
      tableCreated: true,
      points: 1e6,
      duration: 3600,
    });
    return async () => (await limiter.consume("client")).consumedPoints;
  },
};

async function runClient({ library, dir }) {
  const increment = await CLIENTS[library](dir);
  parentPort.postMessage("ready");
  await once(parentPort, "message");
  const results = [];
  for (let i = 0; i < ROUNDS; i++) results.push(await increment().catch(String));
  parentPort.postMessage(results);
}

async function runCluster(library) {
  const root = mkdtempSync("data-");
  const peers = await freeAddresses(3);
  const members = peers.map((listen, i) => ({
    library,
    dir: resolve(root, `n${i}`),
    node: { nodeId: `n${i}`, listen, peers, secret: "concurrency" },
  }));
  const nodes = await Promise.all(members.map(({ dir, node }) => open(dir, node)));
  await nodes[0].executeScript(TABLES);
  const workers = [...members, ...members].map(
    (workerData) => new Worker(new URL(import.meta.url), { workerData }),
  );
  const messages = () => Promise.all(workers.map((worker) => once(worker, "message")));
  try {
    await messages();
    for (const worker of workers) worker.postMessage("start");
    const results = (await messages()).flat(2);
    const errors = results.filter((result) => typeof result === "string");
    assert.equal(errors.length, 0, `${errors.length} of ${results.length} failed: ${errors[0]}`);
    assert.deepEqual(
      results.sort((a, b) => a - b),
      Array.from({ length: 6 * ROUNDS }, (_, i) => i + 1),
    );
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()));
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(root, { recursive: true });
  }
}

if (isMainThread) {
  for (const library of Object.keys(CLIENTS)) {
    it(`${library}: every transaction commits`, () => runCluster(library));
  }
} else {
  await runClient(workerData);
}
