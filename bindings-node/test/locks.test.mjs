// The JavaScript API for locks and migrations. The core tests their guarantees.

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { directory, standalone } from "./support.mjs";

const LONG = { ttlMs: 3_600_000 };

test("a lock is held until it is disposed of, and guards writes", async (t) => {
  const node = await standalone(t, { nodeId: "n" });
  await node.execute("CREATE TABLE t(v)");
  const holders = node.watchLock("job");
  assert.equal((await holders.next()).value, null);
  const lock = await node.lock("job", LONG);
  assert.deepEqual((await holders.next()).value, { nodeId: "n", token: lock.token });
  assert.deepEqual([lock.held, lock.signal.aborted], [true, false]);
  assert.equal(await node.tryLock("job"), null);
  const other = await node.lock("other", LONG);
  await assert.rejects(node.lock("other", { timeoutMs: 10 }), { code: "TIMEOUT" });
  const signal = AbortSignal.timeout(10);
  await assert.rejects(node.lock("other", { ...LONG, signal }), { name: "AbortError" });
  await other.release();
  await node.withLock("other", () => {});
  const write = () => node.executeBatch([lock.guard, "INSERT INTO t VALUES (1)"]);
  await write();

  // Waiting for the signal alone would let the process end.
  const alive = setInterval(() => {}, 1000);
  t.after(() => clearInterval(alive));
  await Promise.all([once(lock.signal, "abort"), lock[Symbol.asyncDispose]()]);
  await assert.rejects(write(), { code: "LOCK_LOST", retryable: false });
  await assert.rejects(
    node.withLock("job", () => Promise.reject(new RangeError()), LONG),
    RangeError,
  );
  assert.ok((await node.withLock("job", (next) => next.token)) > lock.token);
  assert.equal(await node.lockHolder("job"), null);
  await node.close();
  assert.equal((await holders.next()).done, true);
});

test("migrations from SQL, functions or files", async (t) => {
  const node = await standalone(t);
  const both = [
    { version: 1, name: "t", sql: "CREATE TABLE t(v)" },
    // Not awaited, but still part of the migration.
    { version: 2, name: "fill", run: (tx) => void tx.execute("INSERT INTO t VALUES (1)") },
  ];
  const tried = await node.migrate(both, { dryRun: true });
  assert.deepEqual(tried, { applied: [], pending: [1, 2], present: [], newer: [] });
  const reports = await Promise.all([node.migrate(both), node.migrate(both)]);
  assert.deepEqual(reports.flatMap((report) => report.applied).sort(), [1, 2]);
  const run = async (tx) => {
    await tx.execute("DROP TABLE t");
    throw new RangeError();
  };
  await assert.rejects(node.migrate([...both, { version: 3, name: "fails", run }]), RangeError);
  await assert.rejects(node.migrate([{ version: 3, name: "nothing" }]), TypeError);
  assert.equal((await node.query("SELECT * FROM t")).length, 1);
  assert.equal(await node.lockHolder("quorumlite_migrations"), null);
  const folder = directory(t);
  writeFileSync(join(folder, "001_t.sql"), "CREATE TABLE t(v)\n");
  assert.deepEqual((await node.migrate(folder)).newer, [2]);
});
