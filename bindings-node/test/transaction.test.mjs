// Interactive transactions. The callback is retried on conflict.

import assert from "node:assert/strict";
import { availableParallelism } from "node:os";
import { test } from "node:test";
import { AbortError, QuorumliteError, Transaction } from "quorumlite";
import { HANG, cluster, standalone } from "./support.mjs";

const ENDLESS =
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c";

/** A node with a counter set to 0. */
async function counter(t) {
  const node = await standalone(t);
  await node.executeBatch([
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v)",
    "INSERT INTO t VALUES (1, 0)",
  ]);
  return node;
}

const value = async (from) => (await from.query("SELECT v FROM t WHERE id = 1"))[0].v;

async function add(tx) {
  const n = await value(tx);
  await tx.execute("UPDATE t SET v = ? WHERE id = 1", [n + 1]);
  return n;
}

test("uncommitted writes are visible only to their transaction", async (t) => {
  const node = await counter(t);
  let kept;
  const given = await node.transaction(async (tx) => {
    kept = tx;
    assert.equal(tx.index, null);
    const result = await tx.execute("INSERT INTO t(v) VALUES (?) RETURNING v", ["a"]);
    assert.equal(result.rowsAffected, 1);
    assert.equal(result.lastInsertRowid, 2);
    assert.equal(result.rows[0].v, "a");
    const batch = await tx.executeBatch(["INSERT INTO t(v) VALUES (1)", ["SELECT ?", [2]]]);
    assert.equal(batch.length, 2);
    const count = "SELECT count(*) AS n FROM t";
    assert.equal((await node.query(count))[0].n, 1);
    return (await tx.query(count))[0].n;
  });
  assert.equal(given, 3);
  assert.equal(kept.index, node.status().appliedIndex);
  assert.equal((await node.query("SELECT * FROM t")).length, 3);
  await assert.rejects(kept.query("SELECT 1"), { code: "CONFIG_TRANSACTION_OVER" });
});

test("eight callers add to one counter, and none is lost", async (t) => {
  const nodes = [...(await cluster(t)).values()];
  await nodes[0].executeBatch([
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v)",
    "INSERT INTO t VALUES (1, 0)",
  ]);
  await Promise.all(
    nodes.map((node) => node.query("SELECT 1", [], { consistency: "linearizable" })),
  );
  const callers = Array.from({ length: 8 }, async (_, i) => {
    const seen = [];
    for (let n = 0; n < 5; n++) seen.push(await nodes[i % 3].transaction(add, { retries: 100 }));
    return seen;
  });
  const seen = (await Promise.all(callers)).flat();
  assert.deepEqual(
    seen.sort((a, b) => a - b),
    Array.from({ length: 40 }, (_, i) => i),
  );
});

test("a conflict reruns the callback up to the retry limit", async (t) => {
  const node = await counter(t);
  let runs = 0;
  const disturbed = async (tx) => {
    const n = await add(tx);
    if (runs++ === 0) await node.execute("UPDATE t SET v = 10 WHERE id = 1");
    return n;
  };
  assert.equal(await node.transaction(disturbed, { mode: "optimistic" }), 10);
  assert.deepEqual([runs, await value(node)], [2, 11]);
  runs = 0;
  await assert.rejects(node.transaction(disturbed, { mode: "optimistic", retries: 0 }), (e) => {
    assert(e instanceof QuorumliteError);
    assert.deepEqual([e.kind, e.code, e.retryable], ["Conflict", "CONFLICT", true]);
    return true;
  });
  assert.deepEqual([runs, await value(node)], [1, 10]);
});

test("an exception rolls back and is rethrown", async (t) => {
  const node = await counter(t);
  const mine = new Error("mine");
  const fails = async (tx) => {
    await add(tx);
    throw mine;
  };
  // More than the concurrency limit, so each must release its permit before it expires.
  const options = { timeoutMs: 30_000, idleTimeoutMs: 60_000 };
  for (let i = 0; i <= 16 * Math.max(4, availableParallelism()); i++) {
    await assert.rejects(node.transaction(fails, options), (e) => e === mine);
  }
  // A statement's error can be caught, and the transaction continues.
  await node.transaction(async (tx) => {
    await assert.rejects(tx.execute("INSERT INTO t VALUES (1, 5)"), { kind: "Constraint" });
    await add(tx);
  });
  assert.equal(await value(node), 1);
});

test("unread results cause no conflict", async (t) => {
  const node = await counter(t);
  let runs = 0;
  const insert = (look) => async (tx) => {
    const result = await tx.execute("INSERT INTO t(v) VALUES (1)");
    if (runs++ === 0) await node.execute("INSERT INTO t(v) VALUES (2)");
    return look(result);
  };
  const run = (look) => node.transaction(insert(look), { mode: "optimistic" });
  await run(() => undefined);
  assert.equal(runs, 1);
  runs = 0;
  assert.equal(await run((result) => result.lastInsertRowid), 5);
  assert.equal(runs, 2);
});

test("unawaited statements run in call order", async (t) => {
  const node = await counter(t);
  await node.transaction((tx) => {
    for (let i = 1; i <= 20; i++)
      void tx.execute("UPDATE t SET v = v * 2 + ? WHERE id = 1", [i % 2]);
  });
  assert.equal(await value(node), 0b10101010101010101010);
});

test("an aborted transaction is rolled back", async (t) => {
  const node = await counter(t);
  const controller = new AbortController();
  const aborted = node.transaction(
    async (tx) => {
      await add(tx);
      setTimeout(() => controller.abort(), 50);
      await tx.query(ENDLESS);
    },
    { signal: controller.signal },
  );
  await assert.rejects(aborted, AbortError);
  assert.equal(await value(node), 0);
  const late = new AbortController();
  const before = async (tx) => {
    await add(tx);
    late.abort();
  };
  await assert.rejects(node.transaction(before, { signal: late.signal }), AbortError);
  assert.equal(await value(node), 0);
});

test("a savepoint rolls back only if its callback throws", async (t) => {
  const node = await counter(t);
  const mine = new Error("mine");
  await node.transaction(async (tx) => {
    assert.equal(await tx.savepoint(add), 0);
    const fails = tx.savepoint(async () => {
      await add(tx);
      await tx.savepoint(add);
      // An unawaited statement is rolled back too.
      void tx.execute("UPDATE t SET v = 100");
      throw mine;
    });
    await assert.rejects(fails, (e) => e === mine);
    assert.equal(await value(tx), 1);
    await assert.rejects(tx.savepoint("SELECT 1"), TypeError);
  });
  assert.equal(await value(node), 1);
});

test("savepoints that overlap end the transaction", async (t) => {
  const node = await counter(t);
  const overlap = node.transaction(async (tx) => {
    await Promise.allSettled([tx.savepoint(add), tx.savepoint(add)]);
  });
  await assert.rejects(overlap, { code: "CONFIG_INVALID" });
  assert.equal(await value(node), 0);
});

test("options are validated and applied", async (t) => {
  const node = await counter(t);
  await node.transaction(
    async (tx) => {
      assert.equal(await value(tx), 0);
      await node.execute("UPDATE t SET v = 1");
      assert.equal(await value(tx), 0);
      await assert.rejects(tx.execute("UPDATE t SET v = 2"), { kind: "Forbidden" });
    },
    { readOnly: true, consistency: "linearizable", timeoutMs: HANG },
  );
  assert.equal(
    await node.transaction(add, { mode: "immediate", idleTimeoutMs: HANG, totalTimeoutMs: HANG }),
    1,
  );
  const wrong = node.transaction(add, { mode: "exclusive" });
  await assert.rejects(wrong, { code: "CONFIG_INVALID" });
  await assert.rejects(node.transaction(add, { retry: 1 }), TypeError);
  await assert.rejects(node.transaction(add, { retries: -1 }), RangeError);
  await assert.rejects(node.transaction("SELECT 1"), TypeError);
  assert.throws(() => new Transaction(), TypeError);
});

test("a transaction streams its snapshot and its own writes", async (t) => {
  const node = await counter(t);
  const seen = [];
  const read = async (tx) => {
    await value(tx);
    await node.execute("UPDATE t SET v = v + 1");
    for await (const row of await tx.queryStream("SELECT v FROM t WHERE id = ?", [1])) {
      seen.push(row.v);
    }
  };
  await node.transaction(read, { readOnly: true });
  assert.deepEqual(seen, [0]);
  await node.transaction(async (tx) => {
    await add(tx);
    for await (const row of await tx.queryStream("SELECT v FROM t")) seen.push(row.v);
  });
  assert.deepEqual(seen, [0, 2]);
});

test("rows carry the declared types of their columns, those of RETURNING too", async (t) => {
  const node = await counter(t);
  assert.deepEqual((await node.query("SELECT id, id + 1 FROM t")).declaredTypes, ["INTEGER", null]);
  const deleted = await node.execute("DELETE FROM t RETURNING v, id");
  assert.deepEqual(deleted.rows.declaredTypes, [null, "INTEGER"]);
});
