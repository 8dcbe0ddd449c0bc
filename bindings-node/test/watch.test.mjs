// The JavaScript API for live queries. The core tests which writes they detect.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { sql } from "quorumlite";
import { run, standalone } from "./support.mjs";

async function withTable(t, options) {
  const node = await standalone(t, options);
  await node.execute("CREATE TABLE t(v)");
  return node;
}

test("a loop gets each result, and leaving it closes the live query", async (t) => {
  const node = await withTable(t, { bigint: true });
  const { signal } = new AbortController();
  const watch = await node.watch(sql`SELECT v FROM t WHERE v > ${1}`, null, { signal });
  const results = [];
  for await (const rows of watch) {
    if (results.push(rows) === 2) break;
    await node.execute("INSERT INTO t VALUES (1), (2)");
  }
  assert.deepEqual(results, [[], [{ v: 2n }]]);
  assert.deepEqual(results[0].columns, ["v"]);
  assert.equal(watch.closed, true);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("next continues after a timeout or an error, but a loop does not", async (t) => {
  const node = await withTable(t);
  await assert.rejects(node.watch("SELECT * FROM missing"), { kind: "Sql" });
  const watch = await node.watch("SELECT v FROM t");
  assert.deepEqual(await Promise.all([watch.next(), watch.next({ timeoutMs: 10 })]), [[], null]);
  await assert.rejects(watch.next({ timeout: 1 }), TypeError);
  await node.execute("DROP TABLE t");
  await assert.rejects(watch.next(), { kind: "Sql" });
  await node.execute("CREATE TABLE t AS SELECT 1 AS v");
  assert.deepEqual(await watch.next(), [{ v: 1 }]);
  await node.execute("DROP TABLE t");
  await assert.rejects(watch[Symbol.asyncIterator]().next(), { kind: "Sql" });
  assert.equal(watch.closed, true);
});

test("disposal, return, an abort and closing the node each end a pending call", async (t) => {
  const node = await withTable(t);
  async function interrupt(action, signal) {
    const watch = await node.watch("SELECT v FROM t", [], { signal });
    const iterator = watch[Symbol.asyncIterator]();
    await iterator.next();
    const later = setImmediate().then(() => action(watch, iterator));
    const [{ done }] = await Promise.all([iterator.next(), later]);
    return done;
  }
  assert.equal(await interrupt((watch) => watch[Symbol.asyncDispose]()), true);
  assert.equal(await interrupt((_, iterator) => iterator.return()), true);
  const controller = new AbortController();
  const aborted = interrupt(() => controller.abort("reason"), controller.signal);
  await assert.rejects(aborted, { name: "AbortError", cause: "reason" });
  const closed = interrupt(() => node.close());
  await assert.rejects(closed, { kind: "Closed" });
});

test("a live query keeps its node open, and an idle one lets the process exit", async () => {
  const source = `
    import { setTimeout } from "node:timers/promises";
    import { open } from "quorumlite";
    const watch = await open(":memory:").then((node) => node.watch("SELECT 1 AS v"));
    for (let i = 0; i < 3; i++) await setTimeout(10).then(() => gc());
    console.log(await watch.next(), await watch.next({ timeoutMs: 10 }));`;
  const args = ["--expose-gc", "--input-type=module", "-e", source];
  const { status, stdout, stderr } = await run(process.execPath, args);
  assert.deepEqual([stderr, stdout, status], ["", "[ { v: 1 } ] null\n", 0]);
});
