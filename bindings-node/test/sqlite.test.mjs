// quorumlite/sqlite. Where this Node.js has a node:sqlite with all that is used here, the same tests run on that, too.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, test } from "node:test";
import { runInNewContext } from "node:vm";
import ours, { DatabaseSync } from "quorumlite/sqlite";
import { directory, scratch, standalone } from "./support.mjs";

const require = createRequire(import.meta.url);
const modules = { "quorumlite/sqlite": ours };
const theirs = parseInt(process.versions.node) >= 26 ? require("node:sqlite") : undefined;
if (theirs?.Database) modules["node:sqlite"] = theirs;

const PATIENT = { node: { timeoutMs: 60_000 } };
const row = (columns) => ({ __proto__: null, ...columns });
const STATE = { code: "ERR_INVALID_STATE" };

for (const [name, { DatabaseSync, StatementSync, backup }] of Object.entries(modules)) {
  function database(t, options = {}) {
    const db = new DatabaseSync(scratch(), { ...PATIENT, ...options });
    t.after(() => db[Symbol.dispose]());
    db.exec("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT UNIQUE)");
    db.exec("INSERT INTO t(name) VALUES ('ann'), ('bob'); -- two");
    return db;
  }

  describe(name, () => {
    test("empty SQL is rejected, and an empty buffer is a BLOB", (t) => {
      const db = database(t);
      assert.throws(() => db.prepare("-- nothing").run(), { code: "ERR_INVALID_ARG_VALUE" });
      const gone = new Uint8Array(2);
      structuredClone(gone.buffer, { transfer: [gone.buffer] });
      assert.equal(db.prepare("SELECT typeof(?) AS type").get(gone).type, "blob");
    });

    test("the names of Node.js 26", (t) => {
      const { Database, Statement, constants } = modules[name];
      assert.deepEqual([Database, Statement], [DatabaseSync, StatementSync]);
      assert.equal(constants.SQLITE_RECURSIVE, 33);
      const db = database(t);
      db.enableLoadExtension(false);
      db.setAuthorizer(null);
      assert.equal(db[Symbol.for("sqlite-type")], "node:sqlite");
    });

    test("run returns the counters of the last write, and no rounded rowid", (t) => {
      const db = database(t);
      assert.deepEqual(db.prepare("SELECT 1").run(), { changes: 2, lastInsertRowid: 2 });
      assert.equal(db.prepare("DELETE FROM t WHERE 0").run().changes, 0);
      const large = db.prepare("INSERT INTO t(id) VALUES (1 << 60)");
      assert.throws(() => large.run(), { code: "ERR_OUT_OF_RANGE" });
    });

    test("opening or closing twice is an error", (t) => {
      const path = join(directory(t), "db");
      const missing = () => new DatabaseSync(path, { readOnly: true });
      assert.throws(missing, { code: "ERR_SQLITE_ERROR", errcode: 14 });
      const db = new DatabaseSync(path, { ...PATIENT, open: false });
      assert.throws(() => db.exec("SELECT 1"), STATE);
      db.open();
      assert.throws(() => db.open(), STATE);
      assert.deepEqual([db.isOpen, db.location()], [true, path]);
      const create = db.prepare("CREATE TABLE t(a)");
      assert.ok(create instanceof StatementSync);
      assert.deepEqual(create.all(), []);
      db.close();
      assert.throws(() => db.close(), STATE);
      assert.throws(() => create.run(), STATE);
      const reader = new DatabaseSync(path, { ...PATIENT, readOnly: true });
      assert.throws(() => reader.exec("INSERT INTO t VALUES (1)"), { errcode: 8 });
      reader.close();
      assert.throws(() => new DatabaseSync(), { code: "ERR_INVALID_ARG_TYPE" });
      assert.throws(() => new StatementSync(), { code: "ERR_ILLEGAL_CONSTRUCTOR" });
    });

    test("rows, values and integers", (t) => {
      const db = database(t);
      const echo = db.prepare("SELECT ? AS a, ? AS b, typeof(?) AS c, ? AS d; SELECT 2");
      const a = Uint8Array.of(1, 2);
      assert.deepEqual(echo.get(Buffer.from(a), 5n, 5), row({ a, b: 5, c: "real", d: null }));
      assert.equal(echo.expandedSQL, "SELECT x'0102' AS a, 5 AS b, typeof(5.0) AS c, NULL AS d;");
      assert.deepEqual(
        echo.get(undefined, 1, undefined),
        row({ a: null, b: 1, c: "null", d: null }),
      );
      assert.throws(() => echo.get(1, Symbol()), { code: "ERR_INVALID_ARG_TYPE" });
      assert.throws(() => echo.get(1, 2, 3, 4, 5), { errcode: 25 });
      const large = db.prepare("SELECT 1, 1 << 53");
      assert.throws(() => large.all(), { name: "RangeError", code: "ERR_OUT_OF_RANGE" });
      large.setReadBigInts(true);
      large.setReturnArrays(true);
      assert.deepEqual(large.all(), [[1n, 2n ** 53n]]);
      assert.deepEqual(db.prepare("SELECT id AS n FROM t").columns(), [
        row({ name: "n", column: "id", table: "t", database: "main", type: "INTEGER" }),
      ]);
    });

    test("every kind of buffer is a BLOB in every position", (t) => {
      const db = database(t, { returnArrays: true });
      db.exec("CREATE TABLE file(data, name)");
      const bytes = Uint8Array.of(1, 2, 3);
      const buffers = [
        new ArrayBuffer(3),
        new SharedArrayBuffer(3),
        runInNewContext("new ArrayBuffer(3)"),
      ];
      for (const buffer of buffers) new Uint8Array(buffer).set(bytes);
      for (const value of [...buffers, new DataView(Uint8Array.of(0, 1, 2, 3).buffer, 1)]) {
        db.prepare("INSERT INTO file VALUES (?, ?)").run(value, "a.png");
        assert.deepEqual(db.prepare("DELETE FROM file RETURNING *").all(), [[bytes, "a.png"]]);
        db.function("content", () => value);
        const select = db.prepare("SELECT :a, ?, content()");
        assert.deepEqual(select.get({ a: value }, value), [bytes, bytes, bytes]);
      }
    });

    test("parameters by name", (t) => {
      const db = database(t, { returnArrays: true });
      const mixed = db.prepare("SELECT $a, ?, :b, ?");
      assert.deepEqual(mixed.get({ $a: 1, b: 3 }, 2, 4), [1, 2, 3, 4]);
      assert.throws(() => mixed.get({ c: 1 }), { ...STATE, message: /Unknown named .* 'c'/ });
      mixed.setAllowUnknownNamedParameters(true);
      mixed.setAllowBareNamedParameters(false);
      assert.deepEqual(mixed.get({ $a: 1, b: 3, c: 1 }), [1, null, null, null]);
      assert.throws(() => db.prepare("SELECT $a, :a").get({ a: 1 }), /conflicting names/);
    });

    test("writes, transactions and errors", (t) => {
      const db = database(t);
      const insert = db.prepare("INSERT INTO t(name) VALUES (?)");
      db.exec("BEGIN");
      assert.equal(db.isTransaction, true);
      assert.deepEqual(insert.run("cy"), { changes: 1, lastInsertRowid: 3 });
      assert.throws(() => insert.run("ann"), {
        code: "ERR_SQLITE_ERROR",
        errcode: 2067,
        errstr: "constraint failed",
        message: "UNIQUE constraint failed: t.name",
      });
      db.exec("ROLLBACK");
      insert.setReadBigInts(true);
      assert.deepEqual(insert.run("cy"), { changes: 1n, lastInsertRowid: 3n });
      const orphan = "CREATE TABLE c(t REFERENCES t); INSERT INTO c VALUES (9)";
      assert.throws(() => db.exec(orphan), { errcode: 787, message: /^FOREIGN KEY constraint/ });
      const lax = database(t, { enableForeignKeyConstraints: false });
      lax.exec(orphan);
      const quoted = 'SELECT "text" AS a';
      assert.throws(() => db.prepare(quoted), { message: /^no such column/ });
      const legacy = database(t, { enableDoubleQuotedStringLiterals: true });
      assert.equal(legacy.prepare(quoted).get().a, "text");
      assert.throws(() => lax.exec("INSERT INTO t VALUES (1, 'x')"), {
        message: "UNIQUE constraint failed: t.id",
      });
    });

    test("a second writer gets SQLITE_BUSY, and a stale reader SQLITE_BUSY_SNAPSHOT", (t) => {
      const path = join(directory(t), "db");
      const [db, other] = [new DatabaseSync(path, PATIENT), new DatabaseSync(path, PATIENT)];
      const locked = { code: "ERR_SQLITE_ERROR", errstr: "database is locked" };
      db.exec("PRAGMA journal_mode = WAL; CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES (1)");
      assert.throws(() => other.exec("BEGIN IMMEDIATE"), { ...locked, errcode: 5 });
      other.exec("BEGIN");
      assert.deepEqual(other.prepare("SELECT n FROM t").all(), []);
      db.exec("COMMIT");
      assert.throws(() => other.exec("DELETE FROM t"), { ...locked, errcode: 517 });
      assert.equal(other.isTransaction, true);
      other.close();
      db.close();
    });

    test("iterators", (t) => {
      const db = database(t);
      const names = db.prepare("SELECT name FROM t ORDER BY id");
      const iterator = names.iterate();
      for (const { name } of iterator)
        db.prepare("UPDATE t SET name = name WHERE name = ?").run(name);
      assert.deepEqual({ ...iterator.next() }, { done: true, value: null });
      const overtaken = names.iterate();
      assert.deepEqual([...names.iterate()], [row({ name: "ann" }), row({ name: "bob" })]);
      assert.throws(() => overtaken.next(), STATE);
    });

    test("functions and aggregates", (t) => {
      const db = database(t, { returnArrays: true });
      db.function("kinds", { varargs: true, useBigIntArguments: true }, (...all) =>
        all.map((v) => v.constructor.name).join(),
      );
      db.function("odd", () => ({}));
      db.aggregate("sums", { start: 10, step: (s, n) => s + n, inverse: (s, n) => s - n });
      assert.deepEqual(db.prepare("SELECT kinds(1, x'00')").get(), ["BigInt,Uint8Array"]);
      assert.throws(() => db.prepare("SELECT odd()").get(), { code: "ERR_SQLITE_ERROR" });
      assert.deepEqual(db.prepare("SELECT sums(id) FROM t WHERE 0").get(), [10]);
      const window = db.prepare("SELECT sums(id) OVER (ORDER BY id ROWS CURRENT ROW) FROM t");
      assert.deepEqual(window.all(), [[11], [12]]);
    });

    test("tagged templates", (t) => {
      const sql = database(t).createTagStore(2);
      assert.equal(sql.run`INSERT INTO t(name) VALUES (${"'; --"})`.changes, 1);
      assert.deepEqual(sql.get`SELECT name FROM t WHERE id = ${3}`, row({ name: "'; --" }));
      assert.equal(sql.all`SELECT * FROM t`.length, 3);
      assert.deepEqual([sql.size, sql.capacity], [2, 2]);
      assert.throws(() => sql.get`SELECT ?, ${1}`, { code: "ERR_INVALID_ARG_VALUE" });
    });

    test("copies", async (t) => {
      const db = database(t);
      assert.ok((await backup(db, join(directory(t), "copy.db"))) >= 3);
      const copy = new DatabaseSync(":memory:", PATIENT);
      copy.deserialize(db.serialize());
      assert.deepEqual(copy.prepare("SELECT count(*) AS n FROM t").get(), row({ n: 2 }));
      copy.close();
    });
  });
}

test("a first argument that cannot be bound does not shift the others", (t) => {
  const db = new DatabaseSync(scratch(), { ...PATIENT, returnArrays: true });
  t.after(() => db.close());
  const select = db.prepare("SELECT ?, ?");
  for (const value of [new Date(), new Map(), Promise.resolve(), new Blob(["a"]), Object(1)]) {
    assert.throws(() => select.get(value, "a"), { code: "ERR_INVALID_ARG_TYPE" });
  }
  assert.deepEqual(select.get(new ArrayBuffer(0), "a"), [new Uint8Array(), "a"]);
  assert.deepEqual(select.get({}, "a", "b"), ["a", "b"]);
});

test("import and require give one module", () => {
  assert.equal(require("quorumlite/sqlite").DatabaseSync, DatabaseSync);
});

test("a borrowed node cannot be replaced by an image", async (t) => {
  const node = await standalone(t);
  const db = new DatabaseSync(node);
  const empty = db.serialize();
  db.exec("CREATE TABLE t(a)");
  assert.throws(() => db.deserialize(empty), /node\.load/);
  db.function("again", () => db.exec("SELECT 1"));
  assert.throws(() => db.prepare("SELECT again()").get(), STATE);
  db.close();
  assert.deepEqual([...(await node.query("SELECT * FROM t"))], []);
});
