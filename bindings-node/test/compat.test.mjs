// Behavior specific to quorumlite/compat. better-sqlite3's tests cover its API (make node-suites).

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { cpus } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { QuorumliteError } from "quorumlite";
import Database, { SqliteError } from "quorumlite/compat";
import { SLOW, cluster, directory, freeAddresses, run, scratch, standalone } from "./support.mjs";

const PATIENT = { node: { timeoutMs: 60_000 } };

function database(t, source = scratch(), options = PATIENT) {
  const db = new Database(source, options);
  t.after(() => db.close());
  return db;
}

/** Two connections to one node. */
async function pair(t, schema, options) {
  const node = await standalone(t);
  const both = [new Database(node, options), new Database(node, options)];
  both[0].exec(schema);
  return both;
}

const numbers = (count) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`;

test("import and require give one constructor", () => {
  const required = createRequire(import.meta.url)("quorumlite/compat");
  assert.equal(required, Database);
  assert.equal(required.SqliteError, SqliteError);
});

test("values convert as in better-sqlite3", (t) => {
  const db = database(t);
  const echo = db.prepare("SELECT ?1 AS v, typeof(?1) AS type").raw();
  assert.deepEqual(echo.get({ 1: 2 }), [2, "real"]);
  assert.deepEqual(echo.get({ 1: 2n }), [2, "integer"]);
  assert.deepEqual(echo.get({ 1: "a\0é" }), ["a\0é", "text"]);
  assert.deepEqual(echo.get({ 1: Uint16Array.of(1) }), [Buffer.from([1, 0]), "blob"]);
  assert.deepEqual(echo.get({ 1: 2n ** 53n + 1n }), [2 ** 53, "integer"]);
  assert.deepEqual(echo.safeIntegers().get({ 1: 2n ** 53n + 1n }), [2n ** 53n + 1n, "integer"]);
  for (const wrong of [true, new Date(), {}])
    assert.throws(() => echo.get({ 1: wrong }), TypeError);
  assert.throws(() => echo.get({ 1: 2n ** 63n }), RangeError);
});

test("named and positional parameters can be mixed", (t) => {
  const mixed = database(t).prepare("SELECT ?, '?:b' AS \"@a\", :b /* ? */, :b + ? AS c$d");
  assert.deepEqual(mixed.get(1, { b: 2 }, [3]), { "?": 1, "@a": "?:b", ":b /* ? */": 2, c$d: 5 });
});

const ODD_NAMES = `
  const db = new (require("quorumlite/compat"))(":memory:", ${JSON.stringify(PATIENT)});
  db.exec("CREATE TABLE __proto__(__proto__); INSERT INTO __proto__ VALUES (1)");
  const s = db.prepare(\`SELECT *, 2 AS '"}); throw 1; //', 3 AS a, 4 AS a FROM __proto__\`);
  console.log(JSON.stringify([s.get(), s.expand().get(), s.raw().get(), s.pluck().get()]));`;

test("columns may have any names, also where no code may be compiled", async () => {
  const rest = String.raw`"\"}); throw 1; //":2,"a":4`;
  const rows = `[{"__proto__":1,${rest}},{"__proto__":{"__proto__":1},"$":{${rest}}},[1,2,3,4],1]\n`;
  for (const flags of [[], ["--disallow-code-generation-from-strings"]]) {
    const { stdout, stderr } = await run(process.execPath, [...flags, "-e", ODD_NAMES]);
    assert.deepEqual([stderr, stdout], ["", rows]);
  }
});

test("a statement follows the schema", (t) => {
  const db = database(t).exec("CREATE TABLE t(a); INSERT INTO t VALUES (1) -- the end");
  const all = db.prepare("SELECT * FROM t");
  assert.deepEqual(all.all(), [{ a: 1 }]);
  db.exec("ALTER TABLE t RENAME a TO b");
  assert.deepEqual(all.all(), [{ b: 1 }]);
  db.exec("ALTER TABLE t ADD c DEFAULT 2");
  assert.deepEqual([...all.expand().iterate()], [{ t: { b: 1, c: 2 } }]);
});

test("a script stops at its first error and keeps earlier writes", (t) => {
  const db = database(t);
  const script = `CREATE TABLE t(a UNIQUE);
    CREATE TRIGGER g AFTER INSERT ON t WHEN new.a = ';' BEGIN INSERT INTO t VALUES (1); END;
    INSERT INTO t VALUES (';'); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)`;
  assert.throws(() => db.exec(script), {
    code: "SQLITE_CONSTRAINT_UNIQUE",
    message: "UNIQUE constraint failed: t.a",
  });
  assert.deepEqual(db.prepare("SELECT a FROM t ORDER BY rowid").pluck().all(), [";", 1]);
  assert.throws(() => db.exec("DELETE FROM t; SELECT 'open"), SqliteError);
});

test("results beyond the limit of one read come as a stream", (t) => {
  const db = database(t);
  const large = db.prepare(`${numbers(70)} SELECT zeroblob(1 << 20) FROM n`).pluck();
  assert.equal(large.all().length, 70);
  assert.equal(large.get().length, 1 << 20);
  const endless = db.prepare(`${numbers("1e18")} SELECT i FROM n`).pluck();
  for (const i of endless.iterate()) if (i === 2500) break;
  assert.equal(endless.busy, false);
});

test("a transaction reads 70 MiB, also through a user-defined function", SLOW, (t) => {
  const db = database(t)
    .exec("CREATE TABLE t(i)")
    .function("twice", (i) => 2 * i);
  const expected = Array.from({ length: 70 }, (_, i) => 2 * i + 2);
  db.transaction(() => {
    db.exec(`INSERT INTO t ${numbers(70)} SELECT i FROM n`);
    const large = db.prepare("SELECT twice(i), zeroblob(1 << 20) FROM t LIMIT 100").pluck();
    assert.deepEqual([large.get(), large.all(), [...large.iterate()]], [2, expected, expected]);
  })();
});

test("the first write takes the lock, and another writer gets SQLITE_BUSY", async (t) => {
  const [db, other] = await pair(t, "CREATE TABLE t(id INTEGER PRIMARY KEY)", { timeout: 10 });
  const insert = (on) => on.prepare("INSERT INTO t DEFAULT VALUES").run();
  const locked = { name: "SqliteError", code: "SQLITE_BUSY", message: /^database is locked/ };
  db.transaction(() => {
    insert(other);
    assert.deepEqual(insert(db), { changes: 1, lastInsertRowid: 2 });
    assert.throws(() => insert(other), locked);
    assert.throws(() => other.exec("BEGIN EXCLUSIVE"), locked);
  })();
  assert.equal(insert(other).lastInsertRowid, 3);
});

test("the option timeout does not limit a running statement", (t) => {
  const db = database(t, scratch(), { ...PATIENT, timeout: 1 });
  db.exec(`CREATE TABLE t AS ${numbers(100_000)} SELECT max(i) FROM n`);
  assert.equal(db.prepare("SELECT * FROM t").pluck().get(), 100_000);
});

test("in a cluster a plain BEGIN takes the lock, unless an option prevents it", async (t) => {
  const node = (await cluster(t)).get("n2");
  const begin = (options) => new Database(node, { timeout: 0, ...options }).exec("BEGIN");
  const holder = begin();
  assert.throws(begin, { code: "SQLITE_BUSY" });
  begin({ transactionMode: "deferred" }).close();
  begin({ readonly: true }).close();
  holder.close();
});

test("an idle holder loses the lock and commits nothing", async (t) => {
  const node = await standalone(t);
  const db = new Database(node, { idleTimeoutMs: 200 });
  db.exec("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES (1)");
  await node.execute("INSERT INTO t VALUES (2)");
  for (const sql of ["INSERT INTO t VALUES (3)", "COMMIT"]) {
    assert.throws(
      () => db.exec(sql),
      (e) => e.cause.code === "BUSY_WRITE_LOCK_LOST",
    );
  }
  assert.deepEqual(db.prepare("SELECT n FROM t").pluck().all(), [2]);
});

test("a write after a stale read is SQLITE_BUSY_SNAPSHOT", async (t) => {
  const [db, other] = await pair(t, "CREATE TABLE t(n); INSERT INTO t VALUES (1)");
  const read = db.prepare("SELECT n FROM t").pluck();
  const double = db.transaction(() => {
    const n = read.get();
    other.exec("UPDATE t SET n = 10");
    db.prepare("UPDATE t SET n = ?").run(n * 2);
  });
  assert.throws(double, (e) => {
    assert.ok(e instanceof SqliteError && e.cause instanceof QuorumliteError);
    assert.deepEqual(
      [e.code, e.cause.kind, e.cause.retryable],
      ["SQLITE_BUSY_SNAPSHOT", "Conflict", true],
    );
    return true;
  });
  assert.deepEqual([db.inTransaction, read.get()], [false, 10]);
});

test("one ROLLBACK may follow a COMMIT that failed, as libraries send it", async (t) => {
  const [db, other] = await pair(t, "CREATE TABLE t(n); INSERT INTO t VALUES (1)");
  db.exec("BEGIN CONCURRENT; SELECT n FROM t; UPDATE t SET n = 2");
  other.exec("UPDATE t SET n = 10");
  assert.throws(() => db.prepare("commit").run(), { code: /^SQLITE_BUSY/ });
  assert.equal(db.prepare("rollback").run().changes, 0);
  assert.throws(() => db.exec("COMMIT"), /no transaction is active/);
  assert.throws(() => db.exec("ROLLBACK"), /no transaction is active/);
});

test("user-defined functions work in reads and writes, and aggregates in reads", (t) => {
  const db = database(t).exec("CREATE TABLE t(a)");
  db.function("twice", (a) => 2 * a);
  db.aggregate("product", { start: 1, step: (all, a) => all * a });
  const product = db.prepare("SELECT product(twice(a)) FROM t").pluck();
  assert.equal(product.get(), 1);
  db.transaction(() => {
    db.exec("INSERT INTO t VALUES (2), (3)");
    assert.equal(product.get(), 24);
  })();
  let calls = 0;
  db.function("next", () => ++calls);
  assert.deepEqual(db.prepare("UPDATE t SET a = next() RETURNING a").pluck().all(), [1, 2]);
  assert.throws(
    () => db.exec("INSERT INTO t SELECT product(a) FROM t"),
    (e) => e.cause.code === "FORBIDDEN_CALLBACK",
  );
  const thrown = new Error("mine");
  db.function("twice", (_) => assert.fail(thrown));
  assert.throws(() => product.get(), thrown);
  assert.equal(db.prepare("SELECT sum(a) FROM t").pluck().get(), 3);
});

test("a database can start from a backup or from serialized bytes", async (t) => {
  const dir = directory(t);
  const [file, notes] = [join(dir, "app.db"), join(dir, "notes")];
  const db = database(t).exec("CREATE TABLE t(a); INSERT INTO t VALUES (7)");
  const { totalPages } = await db.backup(file);
  assert.equal(totalPages * 4096, readFileSync(file).length);
  assert.throws(() => new Database(file), { code: "SQLITE_CANTOPEN", message: /boot/ });
  const booted = new Database(join(dir, "n"), { node: { ...PATIENT.node, boot: file } });
  for (const copy of [booted, new Database(db.serialize(), PATIENT)]) {
    assert.deepEqual(copy.prepare("SELECT a FROM t").all(), [{ a: 7 }]);
    copy.close();
  }
  writeFileSync(notes, "not a database");
  await assert.rejects(db.backup(notes), { code: "SQLITE_NOTADB" });
  assert.equal(readFileSync(notes, "utf8"), "not a database");
});

test("joins a cluster and writes through a leader whose event loop is blocked", async (t) => {
  const nodes = await cluster(t);
  const [listen] = await freeAddresses(1);
  const leader = nodes.get("n1");
  const member = { listen, join: [leader.status().address], secret: "conformance" };
  const dir = join(directory(t), "n4");
  const db = new Database(dir, { node: { ...PATIENT.node, ...member } });
  db.exec("CREATE TABLE t(a)");
  db.transaction(() => db.prepare("INSERT INTO t VALUES (?)").run("ann")).immediate();
  assert.throws(() => new Database(dir), /open it with the same options/);
  const same = new Database(dir, { node: { ...PATIENT.node, ...member } });
  same.prepare("INSERT INTO t VALUES ('bob')").run();
  same.close();
  assert.equal(db.prepare("SELECT count(*) FROM t").pluck().get(), 2);
  db.close();
  const rows = await leader.query("SELECT a FROM t", [], { consistency: "linearizable" });
  assert.deepEqual([...rows], [{ a: "ann" }, { a: "bob" }]);
  assert.throws(() => new Database(dir, { node: { lisen: listen } }), /no option 'lisen'/);
});

test("a borrowed node stays open, and a closed node is an error", async (t) => {
  const node = await standalone(t);
  new Database(node).close();
  const select = new Database(node).prepare("SELECT 1");
  assert.deepEqual(select.get(), { 1: 1 });
  await node.close();
  assert.throws(() => select.get(), { name: "TypeError", message: /not open/ });
});

test("get() ends after the first row", (t) => {
  const db = database(t);
  let calls = 0;
  db.function("counted", (i) => (calls += 1) && i);
  const endless = db.prepare(`${numbers("1e18")} SELECT counted(i) AS i FROM n; -- for ever`);
  assert.deepEqual(
    [endless.get(), db.transaction(() => endless.get())(), calls],
    [{ i: 1 }, { i: 1 }, 2],
  );
  assert.equal(db.prepare("SELECT 1 UNION SELECT 2 ORDER BY 1 DESC").pluck().get(), 2);
  assert.equal(db.prepare("SELECT 1 LIMIT 0").get(), undefined);
  assert.equal(db.prepare("VALUES (3), (4)").pluck().get(), 3);
});

test("results stay correct after cache eviction and schema changes", (t) => {
  const db = database(t).exec("CREATE TABLE t(a); INSERT INTO t VALUES (0)");
  const all = Array.from({ length: 300 }, (_, i) => db.prepare(`SELECT *, ${i} + ? AS n FROM t`));
  const check = (row) =>
    all.forEach((statement, i) => {
      for (const given of [1, 2n, null]) {
        assert.deepEqual(statement.get(given), { ...row, n: given && i + Number(given) });
      }
    });
  check({ a: 0 });
  check({ a: 0 });
  db.exec("ALTER TABLE t RENAME a TO b");
  check({ b: 0 });
});

test("any number of iterators may be open", (t) => {
  const db = database(t);
  const all = Array.from({ length: 8 + 4 * Math.max(4, cpus().length) }, () =>
    db
      .prepare(`${numbers(5000)} SELECT i FROM n`)
      .pluck()
      .iterate(),
  );
  for (const iterator of all) assert.equal(iterator.next().value, 1);
  for (const iterator of all) assert.equal([...iterator].length, 4999);
});

test("booleans and dates are refused, or stored as an option says", (t) => {
  const stored = (options, value) =>
    database(t, scratch(), { ...PATIENT, ...options })
      .prepare("SELECT ?, typeof(:v)")
      .raw()
      .get(value, { v: value });
  const date = new Date(1500);
  assert.throws(() => stored({}, true), { name: "TypeError", message: /booleans: true/ });
  assert.throws(() => stored({}, date), { name: "TypeError", message: /option dates/ });
  assert.deepEqual(stored({ booleans: true }, false), [0, "integer"]);
  assert.deepEqual(stored({ dates: "iso" }, date), ["1970-01-01T00:00:01.500Z", "text"]);
  assert.deepEqual(stored({ dates: "seconds" }, date), [1, "integer"]);
  assert.throws(() => stored({ dates: "ms" }, new Date(NaN)), RangeError);
});

test("empty and detached buffers bind as BLOBs", (t) => {
  const gone = new Float32Array(2);
  structuredClone(gone.buffer, { transfer: [gone.buffer] });
  const type = database(t).prepare("SELECT typeof(?)").pluck();
  assert.deepEqual(
    [type.get(Buffer.alloc(0)), type.get(gone), ...type.iterate(gone)],
    ["blob", "blob", "blob"],
  );
});

test("a getter that closes the database does not crash", (t) => {
  const db = database(t);
  const closing = {
    get a() {
      return db.close().name;
    },
  };
  assert.throws(() => db.prepare("SELECT :a").get(closing), /not open/);
});

test("a text that is not UTF-8 is read, and UPDATE takes a LIMIT", (t) => {
  const db = database(t).exec(
    "CREATE TABLE t(a); INSERT INTO t VALUES (CAST(x'61ff' AS TEXT)), ('b')",
  );
  const update = db.prepare("UPDATE t SET a = ? RETURNING a, :tag AS tag ORDER BY a DESC LIMIT ?");
  assert.deepEqual(update.all("c", 1, { tag: "x" }), [{ a: "c", tag: "x" }]);
  assert.deepEqual(db.prepare("SELECT a FROM t").pluck().all(), ["a\ufffd", "c"]);
});

test("preparing again uses the current schema", async (t) => {
  const [db, other] = await pair(t, "CREATE TABLE t(a)");
  const prepare = () => db.prepare("SELECT a FROM t");
  prepare();
  db.exec("BEGIN; DROP TABLE t");
  assert.throws(prepare, /no such table/);
  db.exec("ROLLBACK");
  prepare();
  other.exec("ALTER TABLE t RENAME a TO b");
  assert.throws(prepare, /no such column/);
});

test("a cached description does not outlive a temporary table", (t) => {
  const db = database(t);
  const columns = () => db.prepare("SELECT * FROM t").columns()[0].name;
  db.exec("CREATE TABLE t(a)");
  assert.equal(columns(), "a");
  db.exec("CREATE TEMP TABLE t(b)");
  assert.equal(columns(), "b");
  assert.deepEqual(db.prepare("INSERT INTO t VALUES (7)").run(), {
    changes: 1,
    lastInsertRowid: 1,
  });
  assert.deepEqual([...db.prepare("SELECT * FROM t").iterate()], [{ b: 7 }]);
  const insert = db.prepare("INSERT INTO t VALUES (8)");
  assert.equal(db.transaction(() => insert.run().lastInsertRowid)(), 2);
  db.exec("DROP TABLE t");
  assert.equal(columns(), "a");
});
