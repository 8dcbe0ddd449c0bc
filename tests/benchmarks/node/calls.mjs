// Compares Node.js calls on a standalone node with better-sqlite3: `make bench-node`.
//
//   node calls.mjs [SHARE]      0.01 makes a hundredth of the calls, to see that it runs
//
// The two alternate, and the best round of each counts. Both sync every commit.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import Theirs from "better-sqlite3";
import { open } from "quorumlite";
import Ours from "quorumlite/compat";

const SHARE = Number(process.argv[2] ?? 1);
const ROUNDS = 25;
const ROWS = 10_000;
const ONE = "SELECT * FROM person WHERE id = ?";
const ALL = "SELECT * FROM person";
const INSERT = "INSERT INTO log(what) VALUES (?)";

const id = (i) => (i % ROWS) + 1;

function fill(db) {
  db.pragma("journal_mode = WAL");
  db.pragma("synchronous = FULL");
  db.exec(`
    CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT, email TEXT, balance REAL);
    CREATE TABLE log(id INTEGER PRIMARY KEY, what TEXT);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${ROWS})
    INSERT INTO person SELECT i, 'person ' || i, 'person' || i || '@example.com', i * 0.25 FROM n`);
}

/** Microseconds for each call. */
async function time(calls, call) {
  const begin = performance.now();
  for (let i = 0; i < calls; i++) {
    const result = call(i);
    if (result instanceof Promise) await result;
  }
  return ((performance.now() - begin) * 1000) / calls;
}

/** Each of the two makes `calls` calls of a database, over all rounds; they must give the same. */
async function compare(what, calls, make, makeOurs = make) {
  const both = [make(theirs), makeOurs(ours)];
  assert.deepEqual(await both[1](0), both[0](0));
  const best = [Infinity, Infinity];
  for (let round = 0; round < ROUNDS; round++) {
    for (const [side, call] of both.entries()) {
      best[side] = Math.min(best[side], await time(Math.ceil((calls * SHARE) / ROUNDS), call));
    }
  }
  const [a, b] = best.map((us) => `${us.toFixed(1)} µs`.padStart(14));
  console.log(`${what.padEnd(40)}${b}${a}${(best[1] / best[0]).toFixed(2).padStart(8)}`);
}

/** The most milliseconds between two turns of the event loop while `work` goes on. */
async function longestPause(work) {
  let [last, longest] = [performance.now(), 0];
  const look = () => {
    longest = Math.max(longest, performance.now() - last);
    last = performance.now();
  };
  const timer = setInterval(look, 1);
  await work().finally(() => clearInterval(timer));
  look();
  return longest;
}

/** A call of the statement `sql`, which is prepared once. */
const prepared = (sql, call) => (db) => {
  const statement = db.prepare(sql);
  return (i) => call(statement, i, db);
};

const dir = mkdtempSync(join(tmpdir(), "quorumlite-bench-"));
const node = await open(join(dir, "node"), { timeoutMs: 120_000 });
const [theirs, ours] = [new Theirs(join(dir, "plain.db")), new Ours(node)];
try {
  [theirs, ours].forEach(fill);
  console.log(`Node.js ${process.versions.node}; ours, better-sqlite3, the ratio`);
  const one = prepared(ONE, (s, i) => s.get(id(i)));
  await compare("one row", 500_000, one);
  await compare("one row, prepared each time", 100_000, (db) => (i) => db.prepare(ONE).get(id(i)));
  await compare("one row by await node.query", 100_000, one, () => async (i) => {
    return (await node.query(ONE, [id(i)]))[0];
  });
  await compare(
    "one row by node.querySync",
    100_000,
    one,
    () => (i) => node.querySync(ONE, [id(i)])[0],
  );
  await compare(
    "10,000 rows",
    250,
    prepared(ALL, (s) => s.all()),
  );
  await compare(
    "10,000 rows as arrays",
    250,
    prepared(ALL, (s) => s.raw().all()),
  );
  await compare(
    "10,000 rows by iterate",
    250,
    prepared(ALL, (s) => [...s.iterate()]),
  );
  await compare(
    "one insert",
    2500,
    prepared(INSERT, (s) => s.run("x")),
  );
  const thousand = (s) => Array.from({ length: 1000 }, () => s.run("x")).length;
  await compare(
    "1,000 inserts in a transaction",
    100,
    prepared(INSERT, (s, _, db) => db.transaction(thousand)(s)),
  );
  const hundredThousand = () => node.query(`SELECT a.* FROM person AS a, (${ALL} LIMIT 10)`);
  const pauses = [];
  for (let round = 0; round < 5; round++) pauses.push(await longestPause(hundredThousand));
  console.log(
    `100,000 rows by await node.query hold the event loop for ${Math.min(...pauses).toFixed(1)} ms at most`,
  );
  for (const db of [theirs, ours]) db.function("twice", (n) => 2 * n);
  await compare(
    "10,000 calls of a function",
    25,
    prepared("SELECT sum(twice(id)) FROM person", (s) => s.get()),
  );
} finally {
  theirs.close();
  await node.close();
  rmSync(dir, { recursive: true });
}
