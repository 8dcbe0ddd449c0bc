// Inline statements on the event loop's thread, and rows converted in chunks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { cluster, standalone } from "./support.mjs";

const numbers = (count) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count})`;

/** Whether a call resolves before another thread could respond. */
async function resolvesInline(promise) {
  let ended = false;
  promise.then(() => (ended = true));
  for (let i = 0; i < 50; i++) await null;
  const atOnce = ended;
  await promise;
  return atOnce;
}

/** A query runs inline once it has been quick. */
async function untilInline(read) {
  for (let i = 0; i < 1000; i++) if (await resolvesInline(read())) return;
  assert.fail("the query never runs inline");
}

test("querySync returns rows even if it must wait for other nodes", async (t) => {
  const { n1, n2 } = Object.fromEntries(await cluster(t, { bigint: true }));
  await n1.executeScript("CREATE TABLE t(a INT); INSERT INTO t VALUES (1)");
  for (const consistency of ["linearizable", "strong", "weak", "session", "none"]) {
    const rows = n2.querySync("SELECT a FROM t WHERE a = ?", [1], { consistency });
    assert.deepEqual([rows, rows.columns, rows.arrays], [[{ a: 1n }], ["a"], [[1n]]], consistency);
  }
  const asksLeader = n2.query("SELECT a FROM t WHERE a = ?", [1], { consistency: "linearizable" });
  assert.equal(await resolvesInline(asksLeader), false);
  assert.equal(n2.querySync(`${numbers(20_000)} SELECT i FROM n`).at(-1).i, 20_000n);
  assert.throws(() => n2.querySync("DELETE FROM t"), { kind: "Forbidden" });
  assert.throws(
    () => n2.querySync(`${numbers(-1)} SELECT count(*) FROM n`, [], { timeoutMs: 20 }),
    {
      kind: "Timeout",
    },
  );
  assert.throws(() => n2.querySync("SELECT 1", [], { signal: AbortSignal.abort() }), TypeError);
  await n2.close();
  assert.throws(() => n2.querySync("SELECT 1"), { kind: "Closed" });
});

test("a small read runs inline, sees the last write, and lets timers run", async (t) => {
  const node = await standalone(t);
  await node.executeScript("CREATE TABLE t(a); INSERT INTO t VALUES (0)");
  const session = node.session();
  const SQL = "SELECT a FROM t";
  for (const read of [
    () => node.query(SQL),
    async () => (await session.execute(`${SQL} -- only the session runs this`)).rows,
  ]) {
    await untilInline(read);
    for (let a = 1; a < 10; a++) {
      await node.execute("UPDATE t SET a = ?", [a]);
      assert.deepEqual(await read(), [{ a }]);
    }
    let hasRung = false;
    setTimeout(() => (hasRung = true), 5);
    while (!hasRung) await read();
  }
  await assert.rejects(node.query(SQL, [], { signal: AbortSignal.abort() }), {
    name: "AbortError",
  });
});

test("an inline query that becomes slow moves to another thread", async (t) => {
  const node = await standalone(t);
  // On a slow machine, even one step of the recursion is too slow to run inline.
  const SQL = `SELECT CASE WHEN ? THEN (${numbers(-1)} SELECT count(*) FROM n) END`;
  await untilInline(() => node.query(SQL, [0]));
  const stop = new AbortController();
  const endless = node.query(SQL, [1], { signal: stop.signal });
  stop.abort();
  await assert.rejects(endless, { name: "AbortError" });
});

test("short writes under the write lock run inline, and let timers run", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  const session = node.session();
  let count = 0;
  const work = async (handle) => {
    const write = () => handle.execute("INSERT INTO t VALUES (?)", [++count]);
    await untilInline(write);
    let hasRung = false;
    setTimeout(() => (hasRung = true), 5);
    while (!hasRung) await write();
    const expected = { rowsAffected: 1, lastInsertRowid: count + 1, outboxId: null, rows: [] };
    assert.deepEqual(await write(), expected);
  };
  await node.transaction(work);
  await session.execute("BEGIN IMMEDIATE");
  await work(session);
  await session.execute("COMMIT");
  assert.equal(await node.queryValue("SELECT count(*) FROM t WHERE a = rowid"), count);
});

for (const bigint of [false, true]) {
  test(`a write in a transaction reports its counters and rows (bigint: ${bigint})`, async (t) => {
    const node = await standalone(t, { bigint });
    await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY)");
    const integer = bigint ? BigInt : Number;
    const cases = [
      ["INSERT INTO t VALUES (0)", 1, integer(0), []],
      ["INSERT INTO t VALUES (1), (2)", 2, integer(2), []],
      ["INSERT INTO t VALUES (3) RETURNING id", 1, integer(3), [{ id: integer(3) }]],
      ["INSERT INTO t VALUES (1 << 60)", 1, 1n << 60n, []],
      ["DELETE FROM t WHERE id = 1", 1, integer(0), []],
      ["DELETE FROM t WHERE id = 1", 0, integer(0), []],
    ];
    await node.transaction(async (tx) => {
      for (const [sql, rowsAffected, lastInsertRowid, rows] of cases) {
        const result = await tx.execute(sql);
        assert.deepEqual(result, { rowsAffected, lastInsertRowid, outboxId: null, rows }, sql);
        assert.deepEqual(result.rows.columns, Object.keys(rows[0] ?? {}), sql);
      }
    });
  });
}

test("a read-only transaction lets its function write, and refuses its own writes", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  const work = async (tx) => {
    const count = await tx.queryValue("SELECT count(*) FROM t");
    await node.execute("INSERT INTO t VALUES (1)");
    assert.equal(await tx.queryValue("SELECT count(*) FROM t"), count);
    await assert.rejects(tx.execute("DELETE FROM t"), { kind: "Forbidden" });
  };
  await node.transaction(work, { readOnly: true });
  await node.transaction(work, { readOnly: true, mode: "immediate" });
  assert.equal(await node.queryValue("SELECT count(*) FROM t"), 2);
});

test("inline statements never overtake those that were not awaited", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  // A loop in its program sends a write to another thread.
  const SLOW = `INSERT INTO t ${numbers(100)} SELECT max(i) * 0 + ? FROM n`;
  const QUICK = "INSERT INTO t VALUES (?)";
  let count = 0;
  const burst = (handle) =>
    Array.from({ length: 300 }, (_, i) => handle.execute(i % 7 === 3 ? SLOW : QUICK, [++count]));
  await node.transaction(async (tx) => {
    await untilInline(() => tx.execute(QUICK, [++count]));
    await Promise.all(burst(tx));
    burst(tx);
  });
  const session = node.session();
  await Promise.all([session.execute("BEGIN"), ...burst(session), session.execute("COMMIT")]);
  assert.equal(await node.queryValue("SELECT count(*) FROM t WHERE a = rowid"), count);
});

test("results with the same columns share nothing", async (t) => {
  const node = await standalone(t);
  const SQL = 'SELECT 1 AS b, 2 AS "", 3 AS a';
  const first = await node.query(SQL);
  first.columns.sort();
  first.declaredTypes.fill("changed");
  const second = await node.query(SQL);
  assert.deepEqual(
    [second.columns, second.declaredTypes],
    [
      ["b", "", "a"],
      [null, null, null],
    ],
  );
  assert.deepEqual(second, [{ b: 1, "": 2, a: 3 }]);
});

test("a result without columns cannot be changed through another", async (t) => {
  const node = await standalone(t);
  const { rows } = await node.execute("CREATE TABLE t(a)");
  for (const part of [rows, rows.columns, rows.declaredTypes, rows.arrays]) {
    assert.throws(() => part.push("leaked"), TypeError);
    assert.equal(part.pop(), undefined);
  }
  const next = (await node.execute("INSERT INTO t VALUES (1)")).rows;
  assert.deepEqual([next, next.columns, next.declaredTypes, next.arrays], [[], [], [], []]);
});

test("a statement takes any number of parameters", async (t) => {
  const node = await standalone(t);
  for (const count of [1, 31, 32, 33, 40, 1000]) {
    const values = Array.from({ length: count }, (_, i) => (i % 2 ? i : `value ${i}`));
    const SQL = `SELECT ${values.map(() => "?")}`;
    assert.deepEqual((await node.query(SQL, values)).arrays, [values]);
    assert.deepEqual(node.querySync(SQL, values).arrays, [values]);
    const named = Object.fromEntries(values.map((value, i) => [`p${i}`, value]));
    const byName = `SELECT ${Object.keys(named).map((name) => `:${name}`)}`;
    assert.deepEqual((await node.execute(byName, named)).rows.arrays, [values]);
  }
  await assert.rejects(node.query("SELECT ?", Array(500_000).fill(1)), { kind: "Sql" });
});

test("no text is cut where a short one ends", async (t) => {
  const node = await standalone(t);
  for (let length = 495; length < 520; length++) {
    for (const last of ["a", "é", "€", "😀", "\0"]) {
      const text = "x".repeat(length) + last;
      assert.equal(await node.queryValue("SELECT ?", [text]), text);
    }
  }
});

test("the rows of executeMany may differ in their shape", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a, b)");
  const SQL = "INSERT INTO t VALUES (?, ?)";
  const NAMED = "INSERT INTO t VALUES (:a, :b)";
  await node.executeMany(SQL, [
    [1, 2],
    [3, 4],
  ]);
  await node.executeMany(NAMED, [
    { a: 5, b: 6 },
    { a: 7, b: 8 },
    { b: 10, a: 9 },
    { a: 11, b: 12 },
  ]);
  const stored = (await node.query("SELECT a, b FROM t ORDER BY rowid")).arrays.flat();
  assert.deepEqual(stored, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]);
  await assert.rejects(node.executeMany(SQL, [[1, 2], [3], [4, 5, 6]]), { kind: "Sql" });
  await assert.rejects(node.executeMany(SQL, [[1, 2], { a: 1, b: 2 }]), { kind: "Sql" });
  await assert.rejects(
    node.executeMany(NAMED, [
      { a: 1, b: 2 },
      { a: 1, b: undefined },
    ]),
    {
      message: /^statement 2, parameter 'b'/,
    },
  );
  const empty = await node.executeMany("INSERT INTO t DEFAULT VALUES", [[], null, []]);
  assert.equal(empty.rowsAffected, 3);
  assert.equal(await node.queryValue("SELECT count(*) FROM t"), 9);
});

test("a stream returns every row of a batch that is converted in chunks", async (t) => {
  const node = await standalone(t);
  const wide = Array.from({ length: 50 }, (_, column) => `i + ${column} AS c${column}`);
  const rows = await Array.fromAsync(
    await node.queryStream(`${numbers(1200)} SELECT ${wide} FROM n`),
  );
  assert.equal(rows.length, 1200);
  assert.ok(rows.every((row, at) => row.c0 === at + 1 && row.c49 === at + 50));
});

test("queryOne and queryValue stop at the first row", async (t) => {
  const node = await standalone(t);
  const ENDLESS = `${numbers(-1)} SELECT i FROM n`;
  const read = async (from) => [await from.queryOne(ENDLESS), await from.queryValue(ENDLESS)];
  assert.deepEqual(await read(node), [{ i: 1 }, 1]);
  assert.deepEqual(await node.transaction(read, { readOnly: true }), [{ i: 1 }, 1]);
});

test("queryOne and queryValue take the first row of a result of any size", async (t) => {
  const node = await standalone(t);
  for (const count of [0, 1, 20_000]) {
    const SQL = `${numbers(count)} SELECT i, -i AS j FROM n`;
    assert.deepEqual(await node.queryOne(SQL), count === 0 ? null : { i: 1, j: -1 });
    assert.equal(await node.queryValue(SQL), count === 0 ? null : 1);
  }
});

test("the event loop runs while a large result is converted", async (t) => {
  const node = await standalone(t);
  const SQL = `${numbers(60_000)} SELECT i, 'row ' || i AS __proto__ FROM n`;
  for (const read of [
    () => node.query(SQL),
    () => node.transaction((tx) => tx.query(SQL)),
    async () => (await node.execute(SQL)).rows,
    async () => (await node.session().execute(SQL)).rows,
  ]) {
    // An inherited setter records when each row is created.
    const seenIn = new Set();
    let turn = 0;
    let next = setImmediate(function count() {
      turn += 1;
      next = setImmediate(count);
    });
    const set = function (value) {
      seenIn.add(turn);
      Object.defineProperty(this, "i", { value, enumerable: true });
    };
    Object.defineProperty(Object.prototype, "i", { set, configurable: true });
    const rows = await read().finally(() => {
      delete Object.prototype.i;
      clearImmediate(next);
    });
    assert.ok(seenIn.size >= 10, `made in ${seenIn.size} turns`);
    assert.equal(rows.length, 60_000);
    assert.ok(rows.every((row, at) => row.i === at + 1 && rows.arrays[at][1] === `row ${at + 1}`));
  }
});
