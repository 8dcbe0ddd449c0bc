// quorumlite/register and `quorumlite run`. `make apps` runs them with the real npm drivers.

import assert from "node:assert/strict";
import { mkdirSync, statSync, writeFileSync } from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { open } from "quorumlite";
import { PACKAGE, directory, run } from "./support.mjs";

const REGISTER = pathToFileURL(createRequire(import.meta.url).resolve("quorumlite/register")).href;
const IMPORT = ["--import", REGISTER];
const RUN = [join(PACKAGE, "dist", "cli.js"), "run", "--", process.execPath];

/** A library with its own copy of a driver that has the layout of better-sqlite3. */
const LIBRARY = {
  "node_modules/orm/index.mjs": `export { default } from "better-sqlite3";`,
  "node_modules/orm/index.js": `module.exports = require("better-sqlite3");`,
  "node_modules/orm/node_modules/better-sqlite3/package.json": `{ "main": "lib/index.js" }`,
  "node_modules/orm/node_modules/better-sqlite3/lib/index.js": `
    module.exports = class { exec() { return "plain"; } };
    module.exports.SqliteError = class extends Error {};`,
};

async function runProject(t, launcher, files) {
  const cwd = directory(t);
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, name)), { recursive: true });
    writeFileSync(join(cwd, name), text);
  }
  const XDG_CACHE_HOME = join(cwd, "a cache");
  const env = { ...process.env, QUORUMLITE_DATABASES: "app.db", XDG_CACHE_HOME };
  const { status, stderr } = await run(process.execPath, [...launcher, "main.mjs"], { cwd, env });
  assert.equal(status, 0, stderr);
  return { cwd, stderr };
}

async function replicatedRows({ cwd, stderr }) {
  assert.match(stderr, /quorumlite: redirected/);
  assert.doesNotMatch(stderr, /warning/i);
  assert.equal(statSync(join(cwd, "app.db")).size, 0);
  const node = await open(join(cwd, "app.db.quorumlite"));
  return (await node.query("SELECT * FROM t").finally(() => node.close())).length;
}

for (const [name, launcher] of Object.entries({ "--import": IMPORT, run: RUN })) {
  test(`${name} redirects a nested driver, also in workers and child processes`, async (t) => {
    const done = await runProject(t, launcher, {
      ...LIBRARY,
      "insert.cjs": `require("orm")("./app.db").exec("INSERT INTO t VALUES (1)").close();`,
      "main.mjs": `
        import assert from "node:assert/strict";
        import { execFileSync } from "node:child_process";
        import { Worker } from "node:worker_threads";
        import Database from "orm/index.mjs";
        class Sub extends Database {
          exec(sql) { return super.exec(sql.replace("%s", "1")); }
        }
        const db = new Database("app.db").exec("CREATE TABLE t(v)");
        assert(db instanceof Database && !(db instanceof Sub));
        assert.throws(() => db.exec("nonsense"), Database.SqliteError);
        assert(new Sub("app.db").exec("INSERT INTO t VALUES (%s)") instanceof Sub);
        assert.equal(new Sub("other.db").exec(""), "plain");
        execFileSync(process.execPath, ["insert.cjs"]);
        new Worker("./insert.cjs");
        if (${launcher === RUN}) new Worker("require('./insert.cjs')", { eval: true });`,
    });
    assert.equal(await replicatedRows(done), launcher === RUN ? 4 : 3);
  });
}

test("a child of run needs only NODE_OPTIONS", async (t) => {
  const done = await runProject(t, RUN, {
    ...LIBRARY,
    "child.cjs": `require("orm")("app.db").exec("CREATE TABLE t AS SELECT 1").close();`,
    "main.mjs": `
      import { execFileSync } from "node:child_process";
      const { NODE_OPTIONS, SystemRoot } = process.env;
      execFileSync(process.execPath, ["child.cjs"], { env: { NODE_OPTIONS, SystemRoot } });`,
  });
  assert.equal(await replicatedRows(done), 1);
});

test("node:sqlite is redirected", { skip: !isBuiltin("node:sqlite") }, async (t) => {
  const done = await runProject(t, IMPORT, {
    "main.mjs": `
      import assert from "node:assert/strict";
      import sqlite, { DatabaseSync, StatementSync } from "node:sqlite";
      class Sub extends (sqlite.Database ?? DatabaseSync) {
        exec(sql) { super.exec(sql); }
      }
      for (const name of ["app.db", "other.db"]) {
        new Sub(name).exec("CREATE TABLE t AS SELECT 1 AS v");
        const db = new DatabaseSync("file:" + name + "?mode=ro");
        assert(db instanceof DatabaseSync && db.prepare("SELECT v FROM t") instanceof StatementSync);
        assert.throws(() => db.exec("DELETE FROM t"), /readonly/);
        await sqlite.backup?.(db, name + ".copy");
      }
      new DatabaseSync(new URL("app.db", import.meta.url)).exec("INSERT INTO t VALUES (2)");`,
  });
  assert.equal(await replicatedRows(done), 2);
  assert(statSync(join(done.cwd, "other.db")).size > 0);
});

test("a file that is never opened is reported", async (t) => {
  const { stderr } = await runProject(t, IMPORT, { "main.mjs": "" });
  assert.match(stderr, /app\.db has not been redirected/);
});
