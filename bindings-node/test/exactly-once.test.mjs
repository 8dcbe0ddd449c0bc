// Idempotency keys and queued writes.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { QueuedWrite, open } from "quorumlite";
import { HANG, directory, standalone } from "./support.mjs";

const INSERT = "INSERT INTO t(v) VALUES (?)";

async function table(t) {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
  return node;
}

test("an idempotency key survives a restart", async (t) => {
  const dir = join(directory(t), "n");
  const results = [];
  for (let i = 0; i < 2; i++) {
    const node = await open(dir, { timeoutMs: 30_000 });
    await node.execute("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, v)");
    const batch = await node.executeBatch([[INSERT, ["b"]]], { key: "batch" });
    results.push([await node.execute(INSERT, ["a"], { key: "k" }), ...batch]);
    await assert.rejects(node.execute(INSERT, ["c"], { key: "k" }), { code: "CONFIG_KEY_REUSED" });
    assert.equal((await node.query("SELECT * FROM t")).length, 2);
    await node.close();
  }
  assert.deepEqual(results[0], results[1]);
});

test("a transaction with a key commits once", async (t) => {
  const node = await table(t);
  const add = () => node.transaction((tx) => tx.execute(INSERT, [1]), { key: "k" });
  await add();
  await assert.rejects(add(), { kind: "AlreadyCommitted", code: "ALREADY_COMMITTED" });
  assert.equal((await node.query("SELECT * FROM t")).length, 1);
});

test("queued writes keep their order, and have results of their own", async (t) => {
  const node = await table(t);
  // Enqueue without awaiting in between.
  const calls = Array.from({ length: 1000 }, (_, i) => node.enqueue(INSERT, [i]));
  const wrong = await node.enqueue("INSERT INTO nowhere VALUES (1)");
  const last = await node.enqueue(INSERT, ["last"], { key: "k", timeoutMs: HANG });
  await assert.rejects(node.flush({ timeoutMs: 30_000 }), /an enqueued write has failed/);
  const writes = await Promise.all(calls);
  const results = await Promise.all(writes.map((write) => write.wait()));
  assert.deepEqual(
    results.map((result) => result.lastInsertRowid),
    Array.from({ length: 1000 }, (_, i) => i + 1),
  );
  await assert.rejects(wrong.wait(), { kind: "Sql" });
  assert.equal((await last.wait()).lastInsertRowid, 1001);
  assert.throws(() => new QueuedWrite(), TypeError);
});

test("close flushes the queue", async (t) => {
  const dir = join(directory(t), "n");
  const node = await open(dir, { timeoutMs: 30_000 });
  await node.execute("CREATE TABLE t(v)");
  for (let i = 0; i < 1000; i++) await node.enqueue(INSERT, [i]);
  await node.close();
  const again = await open(dir, { timeoutMs: 30_000 });
  assert.equal((await again.query("SELECT * FROM t")).length, 1000);
  await again.close();
});

test("the outbox keeps call order, and lists rejected writes as addBatch takes them", async (t) => {
  const node = await table(t);
  const numbers = Array.from({ length: 20 }, (_, i) => i);
  await Promise.all(numbers.map((i) => node.outbox.add(INSERT, [i])));
  const statements = [
    [INSERT, [2n ** 62n]],
    ["INSERT INTO t VALUES (1, :a)", { a: Buffer.from("x") }],
  ];
  await node.outbox.addBatch(statements);
  await node.outbox.flush({ timeoutMs: 30_000 });
  const values = (await node.query("SELECT v FROM t ORDER BY id")).map((row) => row.v);
  assert.deepEqual(values, numbers);
  const [write] = await node.outbox.rejected();
  assert.deepEqual(write.statements, statements);
  assert.equal(write.error.code, "SQLITE_CONSTRAINT_PRIMARYKEY");
});
