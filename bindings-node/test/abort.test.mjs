import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { AbortError, check, open } from "quorumlite";
import { native } from "../dist/native.js";
import {
  GUARDED,
  HOUR,
  TOO_MANY_STREAMS,
  cluster,
  directory,
  freeAddresses,
  program,
  standalone,
  until,
} from "./support.mjs";

const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c";

test("an aborted call rejects and the node stays usable", GUARDED, async (t) => {
  const node = await standalone(t);
  const controller = new AbortController();
  const call = node.query(ENDLESS, [], { signal: controller.signal, timeoutMs: HOUR });
  controller.abort("enough");
  await assert.rejects(call, (e) => {
    assert.ok(e instanceof AbortError);
    assert.deepEqual([e.name, e.code, e.cause], ["AbortError", "ABORT_ERR", "enough"]);
    return true;
  });
  assert.deepEqual(await node.query("SELECT 1 AS a"), [{ a: 1 }]);
});

test("a signal that is aborted already: nothing is written", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  const signal = AbortSignal.abort();
  const aborted = { name: "AbortError" };
  await assert.rejects(node.execute("INSERT INTO t VALUES (1)", [], { signal }), aborted);
  await assert.rejects(node.executeBatch(["INSERT INTO t VALUES (1)"], { signal }), aborted);
  for (const call of [
    node.members({ signal }),
    node.waitForLeader({ signal }),
    node.transferLeadership("x", { signal }),
    node.removeMember("x", { signal }),
    node.contentHash({ signal }),
    node.backup(join(directory(t), "backup.db"), { signal }),
  ]) {
    await assert.rejects(call, aborted);
  }
  // Writes are applied in order, so an aborted one would be visible after this one.
  await node.execute("CREATE TABLE later(a)");
  const rows = await node.query("SELECT count(*) AS n FROM t");
  assert.deepEqual(rows, [{ n: 0 }]);
});

test("aborted writes are neither lost nor partially applied", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a, b)");
  let aborted = 0;
  const calls = [];
  for (let i = 0; i < 300; i++) {
    const controller = new AbortController();
    const { signal } = controller;
    const pair = ["INSERT INTO t VALUES (?, 1)", "INSERT INTO t VALUES (?, 2)"];
    calls.push(
      node
        .executeBatch(
          pair.map((sql) => [sql, [i]]),
          { signal },
        )
        .then(
          () => true,
          (e) => {
            assert.equal(e.name, "AbortError");
            aborted++;
            return false;
          },
        ),
    );
    // Abort some immediately: all may finish before the next event loop iteration.
    if (i % 10 === 1) controller.abort();
    else if (i % 2) setImmediate(() => controller.abort());
  }
  const done = await Promise.all(calls);
  assert.ok(aborted > 0, "nothing was aborted");
  // This write is ordered after all writes in flight.
  await node.execute("INSERT INTO t VALUES (-1, 0)");
  const rows = await node.query("SELECT a, count(*) AS n FROM t WHERE a >= 0 GROUP BY a");
  assert.ok(rows.every((r) => r.n === 2));
  const written = new Set(rows.map((r) => r.a));
  for (const [i, ok] of done.entries()) assert.ok(!ok || written.has(i), `write ${i} is lost`);
});

test("AbortSignal.timeout, and listeners are not left behind", async (t) => {
  const node = await standalone(t);
  await assert.rejects(
    node.query(ENDLESS, [], { signal: AbortSignal.timeout(50), timeoutMs: 20_000 }),
    (e) => {
      assert.equal(e.name, "AbortError");
      assert.equal(e.cause.name, "TimeoutError");
      return true;
    },
  );
  const shared = new AbortController();
  const { signal } = shared;
  const warnings = [];
  const warn = (w) => warnings.push(w);
  process.on("warning", warn);
  await Promise.all(Array.from({ length: 50 }, () => node.query("SELECT 1", [], { signal })));
  for (let i = 0; i < 20; i++) await node.query("SELECT 1", [], { signal });
  await assert.rejects(node.query("SELEKT", [], { signal }), { kind: "Sql" });
  assert.equal(getEventListeners(signal, "abort").length, 0);
  const many = Array.from({ length: 50 }, () =>
    node.query(ENDLESS, [], { signal, timeoutMs: 1000 }).catch((e) => e.name),
  );
  shared.abort();
  assert.deepEqual(new Set(await Promise.all(many)), new Set(["AbortError"]));
  await new Promise((resolve) => setImmediate(resolve));
  process.off("warning", warn);
  assert.deepEqual(warnings, []);
});

test("an aborted open releases the directory and port", GUARDED, async (t) => {
  const dir = join(directory(t), "n");
  const [listen, nobody] = await freeAddresses(2);
  const controller = new AbortController();
  const opening = open(dir, {
    listen,
    join: [nobody],
    secret: "a secret for tests",
    timeoutMs: HOUR,
    signal: controller.signal,
  });
  await until("the open begins", () => existsSync(join(dir, "quorumlite.lock")));
  controller.abort();
  await assert.rejects(opening, { name: "AbortError" });
  // Reopening waits until the first attempt is cancelled.
  const node = await open(dir, { listen, secret: "a secret for tests", timeoutMs: 30_000 });
  await node.close();
});

test("waiting for a leader can be aborted", async (t) => {
  const nodes = await cluster(t);
  const [n1, n2, n3] = nodes.values();
  // Otherwise n3 could become the leader, and would wait for a majority instead.
  await n1.demote("n3");
  await Promise.all([n1.close(), n2.close()]);
  const controller = new AbortController();
  const waiting = n3.execute("CREATE TABLE t(a)", [], {
    signal: controller.signal,
    timeoutMs: 60_000,
  });
  setTimeout(() => controller.abort(), 50);
  await assert.rejects(waiting, { name: "AbortError" });
});

test("an aborted call does not keep the process alive", async (t) => {
  const { status, stdout, stderr } = await program(
    `import { open } from "quorumlite";
     const node = await open(process.argv[1], { timeoutMs: ${HOUR} });
     const controller = new AbortController();
     const call = node.query(${JSON.stringify(ENDLESS)}, [], { signal: controller.signal });
     setTimeout(() => controller.abort(), 20);
     console.log(await call.catch((e) => e.name));`,
    [join(directory(t), "n")],
  );
  assert.deepEqual([status, stdout, stderr], [0, "AbortError\n", ""]);
});

/**
 * Returns a signal that aborts when the next call of a native method has succeeded, before its
 * caller learns that. The mock keeps the result reachable, so garbage collection cannot close it.
 */
function abortOnSuccess(t, object, method) {
  const controller = new AbortController();
  const original = object[method];
  async function callThenAbort(...args) {
    const outcome = await original.apply(this, args);
    if (!outcome.failedWith) controller.abort();
    return outcome;
  }
  t.mock.method(object, method, callThenAbort, { times: 1 });
  return controller.signal;
}

test("a node that opens as its call is aborted is closed", async (t) => {
  const dir = join(directory(t), "n");
  const signal = abortOnSuccess(t, native, "open");
  await assert.rejects(open(dir, { signal }), { name: "AbortError" });
  await until("the directory is free", async () => {
    try {
      return (await check(dir)).ok;
    } catch (e) {
      if (e.code !== "CONFIG_IN_USE") throw e;
      return false;
    }
  });
});

test("a stream that opens as its call is aborted is closed", async (t) => {
  const node = await standalone(t);
  const many = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c";
  for (let i = 0; i < TOO_MANY_STREAMS; i++) {
    const signal = abortOnSuccess(t, native, "queryStream");
    await assert.rejects(node.queryStream(many, [], { signal }), { name: "AbortError" });
  }
});
