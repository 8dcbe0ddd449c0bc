// Compares the asynchronous API on a standalone node with better-sqlite3: `make bench-node`.
//
//   node statements.mjs [SHARE]      0.1 makes a tenth of the calls, to see that it runs
//
// The two alternate in one process. A ratio is the median over those pairs. Both sync every commit.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

// The dialect must get the same copy of Kysely as this file.
const require = createRequire(new URL("../../../bindings-node/package.json", import.meta.url));
const Plain = require("better-sqlite3");
const { Kysely, SqliteDialect } = require("kysely");
const { open } = require("quorumlite");
const Driver = require("quorumlite/compat");
const { QuorumliteDialect } = require("quorumlite/kysely");

const SHARE = Number(process.argv[2] ?? 1);
const ROUNDS = 21;
const ROWS = 10_000;
const ONE = "SELECT * FROM person WHERE id = ?";
const INSERT = "INSERT INTO log(what) VALUES (?)";
const SCHEMA = `
  CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT, email TEXT, balance REAL);
  CREATE TABLE log(id INTEGER PRIMARY KEY, what TEXT);
  WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${ROWS})
  INSERT INTO person SELECT i, 'person ' || i, 'person' || i || '@example.com', i * 0.25 FROM n`;

const id = (i) => (i % ROWS) + 1;
const median = (all) => all.toSorted((a, b) => a - b)[all.length >> 1];

/** Microseconds for each call. */
async function time(calls, call) {
  const begin = performance.now();
  for (let i = 0; i < calls; i++) {
    const result = call(i);
    if (result instanceof Promise) await result;
  }
  return ((performance.now() - begin) * 1000) / calls;
}

/** Each side makes `calls` calls in each round; they must give the same. */
async function compare(what, target, calls, ours, theirs) {
  assert.deepEqual(await ours(0), await theirs(0));
  const count = Math.ceil(calls * SHARE);
  const pairs = [];
  for (let round = 0; round < ROUNDS; round++) {
    pairs.push([await time(count, ours), await time(count, theirs)]);
  }
  const times = [0, 1].map((side) => `${median(pairs.map((pair) => pair[side])).toFixed(1)} µs`);
  const ratio = median(pairs.map(([a, b]) => a / b)).toFixed(2);
  const cells = [...times, ratio, target].map((cell) => String(cell).padStart(12));
  console.log(what.padEnd(44) + cells.join(""));
}

const dir = mkdtempSync(join(tmpdir(), "quorumlite-bench-"));
const node = await open(join(dir, "node"), { timeoutMs: 120_000 });
const plain = new Plain(join(dir, "plain.db"));
try {
  plain.pragma("journal_mode = WAL");
  plain.pragma("synchronous = FULL");
  plain.exec(SCHEMA);
  await node.executeScript(SCHEMA);
  const [one, insert] = [plain.prepare(ONE), plain.prepare(INSERT)];
  console.log(`Node.js ${process.versions.node}; ours, better-sqlite3, the ratio, its target`);

  const inserts = async (tx) => {
    for (let i = 0; i < 2000; i++) await tx.execute(INSERT, ["x"]);
  };
  const plainInserts = plain.transaction(() => {
    for (let i = 0; i < 2000; i++) insert.run("x");
  });
  await compare(
    "2,000 inserts in a transaction",
    3,
    3,
    () => node.transaction(inserts),
    plainInserts,
  );

  const three = (i) => async (tx) => [
    await tx.query(ONE, [id(i)]),
    await tx.query(ONE, [id(i + 1)]),
    await tx.query(ONE, [id(i + 2)]),
  ];
  await compare(
    "a read-only transaction of three queries",
    4,
    500,
    (i) => node.transaction(three(i), { readOnly: true }),
    plain.transaction((i) => [one.all(id(i)), one.all(id(i + 1)), one.all(id(i + 2))]),
  );

  for (const [method, theirs] of [
    ["query", (i) => one.all(id(i))],
    ["queryOne", (i) => one.get(id(i))],
    ["querySync", (i) => one.all(id(i))],
  ]) {
    await compare(`a point read by ${method}`, 2, 5000, (i) => node[method](ONE, [id(i)]), theirs);
  }

  const dialects = [new QuorumliteDialect({ node }), new SqliteDialect({ database: plain })];
  const builders = dialects.map((dialect) => new Kysely({ dialect }));
  const read = (db) => (i) => db.selectFrom("person").selectAll().where("id", "=", id(i)).execute();
  await compare("Kysely: a read", 1.5, 2000, ...builders.map(read));
  const write = (db) => () =>
    db.transaction().execute(async (tx) => {
      for (let i = 0; i < 500; i++) await tx.insertInto("log").values({ what: "x" }).execute();
    });
  await compare("Kysely: 500 inserts in a transaction", 2, 3, ...builders.map(write));
  await builders[0].destroy();

  const single = async () => (await node.execute(INSERT, ["x"])).rowsAffected;
  await compare("a single write", "", 50, single, () => insert.run("x").changes);
  const through = new Driver(node).prepare(INSERT);
  await compare(
    "the same, to a driver's commit on the node",
    1.15,
    50,
    single,
    () => through.run("x").changes,
  );
} finally {
  plain.close();
  await node.close();
  rmSync(dir, { recursive: true });
}
