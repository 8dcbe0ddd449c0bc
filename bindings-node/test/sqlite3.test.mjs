// quorumlite/sqlite3. With SQLITE3_MODULE set to an installed sqlite3 package, the shared tests run on that too.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import ours, { Database, OPEN_READONLY } from "quorumlite/sqlite3";
import { directory, program, scratch } from "./support.mjs";

const modules = { "quorumlite/sqlite3": ours };
const original = process.env.SQLITE3_MODULE;
if (original) modules.sqlite3 = createRequire(import.meta.url)(original);

const call = (target, method, ...args) => promisify(target[method]).apply(target, args);
const TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, n); INSERT INTO t(n) VALUES (10), (20)";

for (const [name, sqlite3] of Object.entries(modules)) {
  async function database(t, path = scratch(), script = TABLE) {
    const db = new (sqlite3.verbose().Database)(path);
    t.after(() => db.open && call(db, "close"));
    await call(db, "exec", script);
    return db;
  }

  describe(name, () => {
    test("parameters and values", async (t) => {
      const db = await database(t);
      for (const [value, type, stored = value] of [
        [7, "integer"],
        [2 ** 31, "real"],
        [true, "integer", 1],
        [new Date(5), "real", 5],
        [Buffer.of(1), "blob"],
        [undefined, "null", null],
      ]) {
        const row = await call(db, "get", "SELECT typeof(?1) type, ?1 stored", value);
        assert.deepEqual(row, { type, stored });
      }
      const mixed = "SELECT $a a, ? b, :c c, 1 << 60 d; ignored";
      const rows = await call(db, "all", mixed, { $a: 1, 2: "x" });
      assert.deepEqual(rows, [{ a: 1, b: "x", c: null, d: 2 ** 60 }]);
      assert.deepEqual(await call(db, "get", "SELECT $2, $1", [5, 6]), { $2: 5, $1: 6 });
      await assert.rejects(call(db, "get", "SELECT $a", { a: 1 }), { code: "SQLITE_RANGE" });
      assert.deepEqual(await call(db, "map", "SELECT * FROM t"), { 1: 10, 2: 20 });
    });

    test("foreign keys are off and double-quoted strings are on", async (t) => {
      const db = await database(t);
      await call(db, "exec", 'CREATE TABLE c(t REFERENCES t); INSERT INTO c VALUES ("none")');
      assert.deepEqual(await call(db, "all", "SELECT * FROM c"), [{ t: "none" }]);
    });

    test("errors go to the callback, or else to an event", async (t) => {
      const db = await database(t);
      await assert.rejects(call(db, "run", "INSERT INTO t VALUES (1, 1)"), {
        errno: sqlite3.CONSTRAINT,
        code: "SQLITE_CONSTRAINT",
        message: "SQLITE_CONSTRAINT: UNIQUE constraint failed: t.id",
      });
      await assert.rejects(call(db, "prepare", "SELECT * FROM x"), /SQLITE_ERROR: no such table/);
      await assert.rejects(call(db, "each", "SELECT * FROM x", assert.fail), /no such table/);
      assert.match((await once(db.exec("nonsense"), "error"))[0].message, /syntax error/);
      await call(db, "close");
      await assert.rejects(call(db, "get", "SELECT 1"), { code: "SQLITE_MISUSE" });
      const missing = new sqlite3.Database(join(directory(t), "db"), OPEN_READONLY);
      await assert.rejects(once(missing, "open"), { code: "SQLITE_CANTOPEN" });
    });

    test("a statement keeps its parameters, position and counters", async (t) => {
      const db = await database(t);
      const insert = db.prepare("INSERT INTO t(n) VALUES (?)", 30);
      await call(insert, "run");
      assert.deepEqual([insert.lastID, insert.changes], [3, 1]);
      insert.finalize();
      await assert.rejects(call(insert, "run"), { code: "SQLITE_MISUSE" });
      const select = db.prepare("SELECT n FROM t WHERE id > ?", 1);
      const next = async (...args) => (await call(select, "get", ...args))?.n;
      const seen = await Promise.all([next(), next(), next(), next(0)]);
      assert.deepEqual(seen, [20, 30, undefined, 10]);
      select.reset();
      assert.equal(await next(), 10);
      select.finalize();
    });

    test("calls from callbacks precede a queued close", async (t) => {
      const path = join(directory(t), "db");
      const db = new sqlite3.Database(path, () => db.exec(TABLE));
      const double = ({ id }) => db.run("UPDATE t SET n = 2 * n WHERE id = ?", id);
      db.all("SELECT id FROM t", (_, rows) => rows.forEach(double));
      await call(db, "close");
      const reader = new sqlite3.Database(
        `file:${path}?mode=ro`,
        sqlite3.OPEN_URI | sqlite3.OPEN_READWRITE,
      );
      const seen = [];
      const count = await call(reader, "each", "SELECT n FROM t", (_, { n }) => seen.push(n));
      assert.deepEqual([count, seen], [2, [20, 40]]);
      await assert.rejects(call(reader, "run", "DELETE FROM t"), { code: "SQLITE_READONLY" });
      await call(reader, "close");
    });

    test("a writer waits for the lock without blocking its holder", async (t) => {
      const path = join(directory(t), "db");
      const [db, other] = [await database(t, path), await database(t, path, "")];
      await call(db, "exec", "BEGIN; UPDATE t SET n = n + 1");
      other.configure("busyTimeout", 1);
      await assert.rejects(call(other, "run", "BEGIN IMMEDIATE"), { code: "SQLITE_BUSY" });
      other.configure("busyTimeout", 60_000);
      const waiting = call(other, "exec", "BEGIN IMMEDIATE; UPDATE t SET n = n * 2; COMMIT");
      await sleep(30);
      await Promise.all([call(db, "run", "COMMIT"), waiting]);
      assert.deepEqual(await call(db, "all", "SELECT n FROM t"), [{ n: 22 }, { n: 42 }]);
    });
  });
}

test("an unhandled error ends the process before a queued COMMIT", async (t) => {
  const path = join(directory(t), "db");
  const { stderr } = await program(`
    import { Database } from "quorumlite/sqlite3";
    const db = new Database(${JSON.stringify(path)}).exec("${TABLE}").serialize();
    db.run("BEGIN").run("DELETE FROM t").run("nonsense").run("COMMIT");
  `);
  assert.match(stderr, /syntax error/);
  const db = new Database(path);
  assert.equal((await call(db, "all", "SELECT * FROM t")).length, 2);
  await call(db, "close");
});

test("an endless query is traced and interrupted, in its caller's context", async (t) => {
  const db = new Database(scratch());
  t.after(() => call(db, "close"));
  const endless = "WITH n(i) AS (SELECT ? UNION ALL SELECT i FROM n) SELECT max(i) FROM n";
  const storage = new AsyncLocalStorage();
  const traced = new Promise((resolve) => db.on("trace", resolve));
  const ended = new Promise((resolve) =>
    storage.run(7, () => db.get(endless, 1, (e) => resolve([e.code, storage.getStore()]))),
  );
  assert.equal(await traced, endless.replace("?", "1"));
  db.interrupt();
  assert.deepEqual(await ended, ["SQLITE_INTERRUPT", 7]);
  assert.deepEqual(await call(db, "get", "SELECT 1 a"), { a: 1 });
});
