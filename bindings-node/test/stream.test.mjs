import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { Readable } from "node:stream";
import { test } from "node:test";
import { RowStream } from "quorumlite";
import {
  GUARDED,
  HOUR,
  SLOW,
  TOO_MANY_STREAMS,
  cluster,
  program,
  standalone,
  until,
} from "./support.mjs";

const NUMBERS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ?) SELECT x, 'a' AS t FROM c";
const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) AS x FROM c";
// Returns one row, then runs forever. The row fills a batch by size, because other batch boundaries
// depend on timing.
const STUCK = `SELECT 1 AS x, zeroblob(1 << 20) UNION ALL SELECT x, NULL FROM (${ENDLESS})`;

test("a stream gives any number of rows, in bounded memory", SLOW, async (t) => {
  const node = await standalone(t);
  const many = 1_500_000;
  await assert.rejects(node.query(NUMBERS, [many]), { code: "BUSY_RESULT_TOO_LARGE" });
  const stream = await node.queryStream(NUMBERS, [many]);
  assert.deepEqual(stream.columns, ["x", "t"]);
  let sum = 0;
  let most = 0;
  let least = Infinity;
  for await (const { x } of stream) {
    sum += x;
    if (x % 100_000 === 0) {
      const { rss } = process.memoryUsage();
      most = Math.max(most, rss);
      least = Math.min(least, rss);
    }
  }
  assert.equal(sum, (many * (many + 1)) / 2);
  // Buffering all rows would take about 300 MB.
  assert.ok(most - least < 150e6, `from ${least} to ${most}`);
  assert.deepEqual(await stream.next(), { done: true, value: undefined });
  for await (const _ of await node.queryStream("SELECT 1 WHERE 0")) assert.fail("no rows");
});

test("a stream reads one snapshot and blocks no write", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  await node.executeBatch(
    Array.from({ length: 3000 }, (_, i) => ["INSERT INTO t VALUES (?)", [i]]),
  );
  const stream = await node.queryStream("SELECT a FROM t ORDER BY rowid");
  assert.deepEqual(await stream.next(), { done: false, value: { a: 0 } });
  await node.execute("DELETE FROM t");
  const rest = [];
  for await (const { a } of stream) rest.push(a);
  assert.deepEqual(
    rest,
    Array.from({ length: 2999 }, (_, i) => i + 1),
  );
  assert.deepEqual(await node.query("SELECT count(*) AS n FROM t"), [{ n: 0 }]);
});

test("leaving a loop closes its stream", async (t) => {
  const node = await standalone(t);
  const waysToLeave = [
    async (stream) => {
      for await (const { x } of stream) {
        assert.equal(x, 1);
        break;
      }
    },
    async (stream) => {
      await assert.rejects(async () => {
        for await (const _ of stream) throw new Error("out of the loop");
      }, /out of the loop/);
    },
    // Equivalent to `await using`.
    async (stream) => {
      await stream.next();
      await stream[Symbol.asyncDispose]();
    },
  ];
  // Otherwise garbage collection could release their permits.
  const reachable = [];
  for (let i = 0; i < TOO_MANY_STREAMS; i++) {
    const stream = await node.queryStream(NUMBERS, [1e7]);
    reachable.push(stream);
    await waysToLeave[i % waysToLeave.length](stream);
  }
  for (const stream of reachable) assert.ok((await stream.next()).done);
});

test("a closed stream is done", GUARDED, async (t) => {
  const node = await standalone(t);
  const stream = await node.queryStream(STUCK, [], { timeoutMs: HOUR });
  assert.equal((await stream.next()).value.x, 1);
  const waiting = stream.next();
  stream.close();
  stream.close();
  assert.deepEqual(await waiting, { done: true, value: undefined });
  assert.deepEqual(await stream.next(), { done: true, value: undefined });
  await assert.rejects(stream.throw(new Error("mine")), /mine/);
  assert.throws(() => new RowStream(), TypeError);
});

test("concurrent fetches return rows in order", async (t) => {
  const node = await standalone(t);
  const stream = await node.queryStream(NUMBERS, [1800]);
  const rows = await Promise.all(Array.from({ length: 1802 }, () => stream.next()));
  assert.deepEqual(
    rows.map((r) => r.value?.x),
    [...Array.from({ length: 1800 }, (_, i) => i + 1), undefined, undefined],
  );
});

test("a stream feeds a pipe", async (t) => {
  const node = await standalone(t);
  const readable = Readable.from(await node.queryStream(NUMBERS, [20_000]));
  let n = 0;
  for await (const row of readable) n += row.x > 0 ? 1 : 0;
  assert.equal(n, 20_000);
  const stream = await node.queryStream(NUMBERS, [1e7]);
  const left = Readable.from(stream);
  await new Promise((resolve) => left.once("data", resolve));
  await new Promise((resolve) => left.once("close", resolve).destroy());
  assert.ok((await stream.next()).done);
});

test("an aborted read ends, and releases its permit", GUARDED, async (t) => {
  const node = await standalone(t);
  const controller = new AbortController();
  const { signal } = controller;
  const reads = [];
  for (const consistency of ["none", "session", "weak", "acknowledged", "linearizable", "strong"]) {
    for (let i = 0; i < 20; i++) {
      reads.push(node.query(ENDLESS, [], { consistency, signal, timeoutMs: HOUR }));
      reads.push(node.queryStream(ENDLESS, [], { consistency, signal, timeoutMs: HOUR }));
    }
  }
  const ends = Promise.allSettled(reads);
  await until("the reads hold all permits", () =>
    node.query(ENDLESS, [], { timeoutMs: 10 }).catch((e) => e.code === "BUSY_LIMIT"),
  );
  controller.abort("enough");
  for (const { reason } of await ends) {
    assert.deepEqual([reason?.name, reason?.cause], ["AbortError", "enough"]);
  }
  // This also needs a read permit.
  await node.query("SELECT 1");
  await node.close();
});

test(
  "a signal aborts a waiting or idle stream, and its listener is removed",
  GUARDED,
  async (t) => {
    const node = await standalone(t);
    const controller = new AbortController();
    const { signal } = controller;
    for (let i = 0; i < 50; i++) {
      for await (const _ of await node.queryStream(NUMBERS, [700], { signal })) {
        // All of them.
      }
      await node.query("SELECT 1", [], { signal });
    }
    assert.equal(getEventListeners(signal, "abort").length, 0);
    const waiting = await node.queryStream(STUCK, [], { signal, timeoutMs: HOUR });
    const buffered = await node.queryStream(NUMBERS, [1e7], { signal });
    assert.equal((await waiting.next()).value.x, 1);
    assert.deepEqual((await buffered.next()).value, { x: 1, t: "a" });
    const next = waiting.next();
    setTimeout(() => controller.abort(), 50);
    await assert.rejects(next, { name: "AbortError" });
    await assert.rejects(buffered.next(), { name: "AbortError" });
    assert.deepEqual(await buffered.next(), { done: true, value: undefined });
    assert.equal(getEventListeners(signal, "abort").length, 0);
  },
);

test("the errors of a stream have their codes", async (t) => {
  const node = await standalone(t);
  await assert.rejects(node.queryStream("SELECT nope"), { kind: "Sql" });
  await assert.rejects(node.queryStream("DELETE FROM t"), { kind: "Sql" });
  await assert.rejects(node.queryStream("SELECT ?"), { code: "SQL_PARAMETERS" });
  await assert.rejects(node.queryStream(5), TypeError);
  await assert.rejects(node.queryStream("SELECT 1", [], { idle: 1 }), TypeError);
  await assert.rejects(node.query("SELECT 1", [], { idleTimeoutMs: 1000 }), TypeError);
  await assert.rejects(node.queryStream(ENDLESS, [], { timeoutMs: 200 }), { kind: "Timeout" });
  const idle = await node.queryStream(NUMBERS, [1e7], { idleTimeoutMs: 50 });
  await assert.rejects(
    async () => {
      // Poll, because the stream's thread may not have run yet.
      for await (const { x } of idle) {
        assert.ok(x < 300_000, "it waits for ever");
        if (x % 5000 === 1) await new Promise((resolve) => setTimeout(resolve, 500));
      }
    },
    { code: "BUSY_TRANSACTION_TIME" },
  );
  const open = await node.queryStream(NUMBERS, [1e7]);
  await node.close();
  await assert.rejects(
    async () => {
      for await (const _ of open);
    },
    { code: "CLOSED" },
  );
  await assert.rejects(node.queryStream("SELECT 1"), { code: "CLOSED" });
});

test("every node of a cluster streams, at every level", async (t) => {
  const nodes = await cluster(t);
  await nodes.get("n2").execute("CREATE TABLE t(a)");
  await nodes.get("n3").execute(`INSERT INTO t SELECT x FROM (${NUMBERS})`, [5000]);
  for (const node of nodes.values()) {
    for (const consistency of ["session", "acknowledged", "linearizable"]) {
      let n = 0;
      for await (const _ of await node.queryStream("SELECT * FROM t", [], { consistency })) n++;
      if (consistency !== "session") assert.equal(n, 5000);
    }
  }
});

test("a stream that is left open does not keep the process", async () => {
  const { status, stderr } = await program(`
    import { mkdtempSync } from "node:fs";
    import { tmpdir } from "node:os";
    import { join } from "node:path";
    import { open } from "quorumlite";
    const node = await open(mkdtempSync(join(tmpdir(), "quorumlite-")));
    let stream = await node.queryStream(${JSON.stringify(NUMBERS)}, [1e7]);
    await stream.next();
    globalThis.kept = stream;
    stream = await node.queryStream(${JSON.stringify(NUMBERS)}, [1e7]);
    await stream.next();
    stream = undefined;
  `);
  assert.deepEqual([status, stderr], [0, ""]);
});

test("a batch is any iterable", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  function* statements() {
    yield "INSERT INTO t VALUES (1)";
    yield ["INSERT INTO t VALUES (?)", [2]];
  }
  assert.equal((await node.executeBatch(statements())).length, 2);
  assert.equal((await node.executeBatch(new Set(["DELETE FROM t"])))[0].rowsAffected, 2);
  assert.equal((await node.executeBatch(new Map([["INSERT INTO t VALUES (?)", [3]]]))).length, 1);
  for (const wrong of ["SELECT 1", 5, null, undefined, {}, () => {}]) {
    await assert.rejects(node.executeBatch(wrong), /another iterable/);
  }
  function* failing() {
    yield "INSERT INTO t VALUES (4)";
    throw new Error("mine");
  }
  await assert.rejects(node.executeBatch(failing()), /mine/);
  assert.deepEqual(await node.query("SELECT a FROM t"), [{ a: 3 }]);
});
