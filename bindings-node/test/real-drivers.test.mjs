// quorumlite/compat and quorumlite/sqlite, which hand a node's file to the real driver.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { open } from "quorumlite";
import { TestCluster } from "quorumlite/testing";
import {
  HANG,
  HOUR,
  PACKAGE,
  SLOW,
  cluster,
  directory,
  freeAddresses,
  program,
  standalone,
} from "./support.mjs";

const require = createRequire(import.meta.url);
const path = (name) => JSON.stringify(require.resolve(name));

/** `ours` and `real` are expressions, so that other threads and processes can use them too. */
const DRIVERS = {
  "better-sqlite3": {
    ours: `require(${path("quorumlite/compat")})`,
    real: `require("better-sqlite3")`,
    readOnly: { readonly: true },
  },
  "node:sqlite": {
    ours: `require(${path("quorumlite/sqlite")}).DatabaseSync`,
    real: `require("node:sqlite").DatabaseSync`,
    readOnly: { readOnly: true },
  },
};
const evaluate = (expression) => new Function("require", `return ${expression}`)(require);
const column = (db, sql) => Array.from(db.prepare(sql).all(), (row) => Object.values(row)[0]);
const script = (source, ...args) => program(source, args, { type: "commonjs" });

/** The last statements of programs that leave a node lingering, open, or in a transaction. */
const ENDS = ["db.close()", "", "db.exec('BEGIN; INSERT INTO t VALUES (1)')"];

/** Whether another process can own the directory. */
async function isFree(dir) {
  const source = `require("quorumlite").open(process.argv[1], { exclusive: true })`;
  return (await script(source, dir)).status === 0;
}

for (const [name, { ours, real, readOnly }] of Object.entries(DRIVERS)) {
  const connect = (source, options) => new (evaluate(ours))(source, { timeout: 5000, ...options });

  describe(name, () => {
    test("an option of the node among those of the driver creates nothing", (t) => {
      const dir = join(directory(t), "data");
      for (const misplaced of [
        { database: "ann" },
        { listen: "127.0.0.1:0", secret: "a secret for tests" },
      ]) {
        const message = new RegExp(`{ node: { ${Object.keys(misplaced).join(", ")} } }`);
        assert.throws(() => connect(dir, misplaced), { name: "TypeError", message });
      }
      assert.equal(existsSync(dir), false);
    });

    test("a URL names the directory and the database", async (t) => {
      const dir = join(directory(t), "data");
      const node = await open(`quorumlite:${dir}`);
      try {
        await node.createDatabase("ann");
        await (await node.database("ann")).execute("CREATE TABLE note(text)");
        const db = connect(`quorumlite:${dir}?database=ann`, readOnly);
        assert.deepEqual(column(db, "SELECT name FROM sqlite_schema WHERE name = 'note'"), [
          "note",
        ]);
        db.close();
      } finally {
        await node.close();
      }
    });

    test("it is the real class, with all of SQLite and our functions", (t) => {
      const db = connect(":memory:");
      t.after(() => db.close());
      assert.ok(db instanceof evaluate(real) && db instanceof evaluate(ours));
      db.function("twice", (a) => 2 * a);
      db.exec(`
        CREATE TABLE t(a, id DEFAULT (uuid7()));
        ATTACH ':memory:' AS other;
        CREATE TABLE other.seen(a);
        CREATE TEMP TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO seen VALUES (twice(new.a)); END;
        INSERT INTO t(a) VALUES (4)`);
      assert.deepEqual(column(db, "SELECT a FROM other.seen"), [8]);
      assert.deepEqual(column(db, "SELECT a FROM t WHERE id REGEXP '^.{14}7'"), [4]);
    });

    test("get reports a failed commit", (t) => {
      const db = connect(":memory:", { node: { maxDatabaseBytes: 1_100_000 } });
      t.after(() => db.close());
      db.exec("CREATE TABLE t(a)");
      const statement = db.prepare("INSERT INTO t VALUES (zeroblob(?)) RETURNING length(a) AS n");
      const calls = [(size) => statement.get(size)];
      const store = db.createTagStore?.();
      if (store) {
        calls.push(
          (n) => store.get`INSERT INTO t VALUES (zeroblob(${n})) RETURNING length(a) AS n`,
        );
        assert.equal(store.get`SELECT ${5} AS n`.n, 5);
      }
      for (const insert of calls) {
        assert.throws(() => insert(1_200_000), /full/);
        assert.equal(insert(7).n, 7);
      }
      assert.equal(column(db, "SELECT a FROM t").length, calls.length);
      assert.equal(db.prepare("DELETE FROM t WHERE 0 RETURNING a").get(), undefined);
      // A query still stops at its first row. The second one would fail.
      const query = "SELECT 'delete returning' AS n UNION ALL SELECT json('x') FROM t";
      assert.equal(db.prepare(query).get().n, "delete returning");
      const commented = `/* update returning */ WITH "returning" AS (SELECT 1) ${query}`;
      assert.equal(db.prepare(commented).get().n, "delete returning");
    });

    test("the native API and a live query on another node see its commits", async (t) => {
      const members = await TestCluster.start({ timeoutMs: 30_000 });
      t.after(() => members.close());
      const first = new URL(members.urls[0]).searchParams;
      const [listen] = await freeAddresses(1);
      const node = {
        listen,
        join: [first.get("listen")],
        secret: first.get("secret"),
        exclusive: true,
      };
      const db = connect(join(directory(t), "n4"), { node });
      db.exec("CREATE TABLE t(a)");
      const other = members.nodes[1];
      await other.query("SELECT * FROM t", [], { consistency: "linearizable" });
      const watch = await other.watch("SELECT a FROM t");
      assert.deepEqual(await watch.next(), []);
      db.exec("INSERT INTO t VALUES (1)");
      assert.deepEqual(await watch.next(), [{ a: 1 }]);
      await other.execute("INSERT INTO t VALUES (2)");
      assert.deepEqual(column(db, "SELECT a FROM t"), [1, 2]);
      db.close();
    });

    test("a lock's guard lets a transaction commit only while the lock is held", async (t) => {
      const node = await standalone(t);
      const [db, lock] = [connect(node), await node.lock("job")];
      db.exec(`CREATE TABLE t(a); BEGIN; ${lock.guard}; INSERT INTO t VALUES (1); COMMIT`);
      db.exec(`BEGIN; ${lock.guard}; INSERT INTO t VALUES (2)`);
      await lock.release();
      assert.throws(() => db.exec("COMMIT"));
      db.close();
      assert.deepEqual(await node.query("SELECT a FROM t"), [{ a: 1 }]);
    });

    test("it waits only for its timeout if the event loop's own transaction has the lock", async (t) => {
      for (const node of (await cluster(t, { timeoutMs: HOUR })).values()) {
        await node.execute("CREATE TABLE IF NOT EXISTS t(a)");
        const db = connect(node, { timeout: 100 });
        // If the driver waited for the node's timeout, this would lose the lock to its insert.
        const session = node.session({ idleTimeoutMs: HANG });
        await session.execute("BEGIN IMMEDIATE");
        assert.throws(() => db.exec("INSERT INTO t VALUES (1)"), /database is locked/);
        await session.execute("COMMIT");
        db.exec(`PRAGMA busy_timeout = ${HANG}; INSERT INTO t VALUES (1)`);
        db.close();
      }
    });

    test("close releases the node, and so does a constructor that fails", async (t) => {
      const [dir, node] = [join(directory(t), "n"), { exclusive: true }];
      assert.throws(() => connect(dir, readOnly), /unable to open/);
      assert.ok(!existsSync(dir));
      assert.throws(() => connect(dir, { node: { lisen: "" } }), /no option 'lisen'/);
      assert.throws(() => connect(dir, { node, timeout: "long" }), TypeError);
      const db = connect(dir, { node });
      db.exec("CREATE TABLE t(a)");
      assert.ok(!(await isFree(dir)));
      db.close();
      const reader = connect(dir, { node, ...readOnly });
      assert.throws(() => reader.exec("DROP TABLE t"), /readonly/);
      reader.close();
      assert.ok(await isFree(dir));
    });

    test("a directory can be deleted and created again while its node lingers", (t) => {
      const dir = join(directory(t), "n");
      for (let i = 0; i < 3; i++) {
        const db = connect(dir);
        db.exec("CREATE TABLE t(a)");
        db.close();
        rmSync(dir, { recursive: true });
      }
    });

    /** Runs a program that ends with `end`, and returns how many milliseconds its exit took. */
    async function exitAfter(t, end) {
      const source = `
        const db = new (${ours})(process.argv[1]);
        db.exec("PRAGMA journal_mode = WAL; CREATE TABLE t(a)");
        ${end};
        console.log(Date.now());`;
      const { status, stdout, stderr } = await script(source, directory(t));
      assert.equal(status, 0, stderr);
      assert.doesNotMatch(stderr, /quorumlite/);
      return Date.now() - Number(stdout);
    }

    test("a process with an open or a lingering node exits quietly", async (t) => {
      for (const end of ENDS) await exitAfter(t, end);
    });

    // Outside the quick suite, because it measures time: a node lingers for two seconds.
    test("neither an open nor a lingering node delays the exit", SLOW, async (t) => {
      for (const end of ENDS) assert.ok((await exitAfter(t, end)) < 1900, end);
    });

    test("a worker that ends releases its write lock, but not the shared node", async (t) => {
      const dir = directory(t);
      const db = connect(dir);
      db.exec("CREATE TABLE t(a)");
      const source = `
        globalThis.db = new (${ours})(require("node:worker_threads").workerData);
        db.exec("INSERT INTO t VALUES (1); BEGIN; INSERT INTO t VALUES (2)");`;
      await once(new Worker(source, { eval: true, workerData: dir }), "exit");
      db.exec("INSERT INTO t VALUES (3)");
      assert.deepEqual(column(db, "SELECT a FROM t"), [1, 3]);
      db.close();
    });

    test("a busy owner serves other processes, which take over from it", async (t) => {
      const dir = directory(t);
      const source = `
        globalThis.db = new (${ours})(process.argv[1]);
        db.exec("CREATE TABLE t(a)");
        require("node:fs").writeSync(1, "open");
        for (;;);`;
      const stdio = ["ignore", "pipe", "inherit"];
      const owner = spawn(process.execPath, ["--no-warnings", "-e", source, dir], { stdio });
      t.after(() => owner.kill("SIGKILL"));
      await once(owner.stdout, "data");
      const node = await open(dir);
      assert.deepEqual([node.isOwner, node.status().ownerPid], [false, owner.pid]);
      await node.close();

      const db = connect(dir);
      db.exec("INSERT INTO t VALUES (1)");
      owner.kill("SIGKILL");
      await once(owner, "exit");
      db.exec("INSERT INTO t VALUES (2)");
      assert.deepEqual(column(db, "SELECT a FROM t"), [1, 2]);
      db.close();
    });

    test("it takes a database, and leaves its node open", async (t) => {
      const ann = await (await standalone(t)).createDatabase("ann");
      const db = connect(ann);
      db.exec("CREATE TABLE t AS SELECT 7 AS v");
      db.close();
      assert.equal(await ann.queryValue("SELECT v FROM t"), 7);
      assert.deepEqual(await ann.node.query("SELECT name FROM sqlite_schema WHERE name = 't'"), []);
    });

    test("in a long outage its statements do not block", async (t) => {
      const [survivor, ...others] = (await cluster(t)).values();
      await survivor.execute("CREATE TABLE t(v)");
      const dir = dirname((await survivor.query("PRAGMA database_list"))[0].file);
      for (const other of others) await other.close();
      // Together, these would block for five minutes if each waited for its timeout.
      const db = connect(dir, { node: { timeoutMs: 3000 } });
      // Each must change a page, or it would commit like a read.
      for (let i = 0; i < 100; i++) assert.throws(() => db.exec("INSERT INTO t VALUES (1)"));
      db.close();
    });

    test("on a dial-out replica it reads offline", async (t) => {
      const [dir, [listen]] = [directory(t), await freeAddresses(1)];
      const secret = "a secret that only the tests share";
      const node = { role: "learner", join: [listen], secret, exclusive: true };
      const server = await open(join(dir, "server"), { listen, secret });
      await server.executeBatch(["CREATE TABLE t(v)", "INSERT INTO t VALUES (7)"]);
      await (await open(join(dir, "device"), node)).close();
      await server.close();

      const db = connect(join(dir, "device"), { node: { ...node, timeoutMs: 500 } });
      db.exec("CREATE TABLE IF NOT EXISTS t(v)");
      assert.throws(() => db.exec("DELETE FROM t"));
      assert.deepEqual(column(db, "SELECT v FROM t"), [7]);
      db.close();
    });
  });
}

test("better-sqlite3: import, subclasses, and a call without new", async () => {
  const { default: Database, SqliteError } = await import("quorumlite/compat");
  assert.equal(Database, require("quorumlite/compat"));
  class Mine extends Database {}
  const [mine, called] = [new Mine(), Database()];
  assert.ok(mine instanceof Mine && called instanceof Database);
  assert.throws(() => called.exec("nonsense"), SqliteError);
  const copy = new Database(mine.exec("CREATE TABLE t AS SELECT 7").serialize());
  assert.deepEqual(column(copy, "SELECT * FROM t"), [7]);
  for (const db of [mine, called, copy]) db.close().close();
});

test("node:sqlite: every export is there, and only the database is ours", async () => {
  const [real, ours] = [require("node:sqlite"), await import("quorumlite/sqlite")];
  for (const [name, value] of Object.entries(real)) {
    assert.equal(ours[name], value === real.DatabaseSync ? ours.DatabaseSync : value, name);
  }
});

test("node:sqlite: open() after close(), and dispose", async (t) => {
  const { DatabaseSync, StatementSync } = await import("quorumlite/sqlite");
  const [dir, node] = [directory(t), { exclusive: true }];
  const db = new DatabaseSync(dir, { open: false, node });
  assert.throws(() => db.exec("SELECT 1"), /not open/);
  db.open();
  assert.throws(() => db.open(), /already open/);
  db.exec("CREATE TABLE t(a)");
  db.close();
  db.open();
  assert.ok(db.prepare("SELECT a FROM t") instanceof StatementSync);
  db[Symbol.dispose]();
  assert.ok(await isFree(dir));

  const memory = new DatabaseSync(":memory:");
  memory.close();
  assert.throws(() => memory.open(), /open a new one/);
});

/** A copy of the package that finds no driver beside it. */
function copy(t) {
  const cwd = directory(t);
  for (const part of ["package.json", "dist", "native"]) {
    cpSync(join(PACKAGE, part), join(cwd, "node_modules", "quorumlite", part), { recursive: true });
  }
  return cwd;
}

test("a missing driver is an error that says what to do", async (t) => {
  const cwd = copy(t);
  const { stderr } = await program('import "quorumlite/compat"', [], { cwd });
  assert.match(stderr, /npm install better-sqlite3/);
});

test("two copies of the package each serve their own nodes", async (t) => {
  const source = `
    const copies = [${DRIVERS["node:sqlite"].ours}, require("quorumlite/sqlite").DatabaseSync];
    for (const [at, Database] of [...copies, ...copies].entries()) {
      const db = new Database("data-" + at);
      db.exec("CREATE TABLE t(x)");
      db.close();
    }`;
  const cwd = copy(t);
  const { status, stderr } = await program(source, [], { cwd, type: "commonjs" });
  assert.equal(status, 0, stderr);
  for (const at of [0, 1, 2, 3]) {
    const node = await open(join(cwd, `data-${at}`));
    const rows = await node.query("SELECT * FROM t").finally(() => node.close());
    assert.equal(rows.length, 0);
  }
});
