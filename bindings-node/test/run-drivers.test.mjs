// `quorumlite run` with the drivers that are installed here. suites/run-drivers.mjs has the others.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "quorumlite";
import { PACKAGE, directory, run } from "./support.mjs";

const RUN = [join(PACKAGE, "dist", "cli.js"), "run", "--database", "app.db", "--"];
const BETTER_SQLITE3 = createRequire(import.meta.url).resolve("better-sqlite3");

/** `uuid()` exists only where the VFS is loaded. */
const MAIN = `
  import { execFileSync } from "node:child_process";
  import { Worker } from "node:worker_threads";
  await import("./insert.cjs");
  const { NODE_OPTIONS, SystemRoot } = process.env;
  execFileSync(process.execPath, ["insert.cjs"], { env: { NODE_OPTIONS, SystemRoot } });
  new Worker("./insert.cjs");
  new Worker("require('./insert.cjs')", { eval: true });`;
const insert = (driver) => `
  const db = new (${driver})("app.db", { timeout: 60_000 });
  db.exec("CREATE TABLE IF NOT EXISTS t(v); INSERT INTO t VALUES (uuid())");
  db.close();`;

for (const [name, driver] of [
  ["better-sqlite3", `require(${JSON.stringify(BETTER_SQLITE3)})`],
  ["node:sqlite", `require("node:sqlite").DatabaseSync`],
]) {
  test(`run replicates ${name}, also in workers and child processes`, async (t) => {
    const cwd = directory(t);
    writeFileSync(join(cwd, "main.mjs"), MAIN);
    writeFileSync(join(cwd, "insert.cjs"), insert(driver));
    const env = { ...process.env, XDG_CACHE_HOME: join(cwd, "a cache") };
    const args = [...RUN, process.execPath, "main.mjs"];
    const { status, stderr } = await run(process.execPath, args, { cwd, env });
    assert.equal(status, 0, stderr);
    assert.doesNotMatch(stderr, /quorumlite: (warning|error)/);
    const node = await open(join(cwd, "app.db.quorumlite"));
    assert.equal((await node.query("SELECT * FROM t").finally(() => node.close())).length, 4);
  });

  test(`under run, get of ${name} reports a failed commit`, async (t) => {
    const cwd = directory(t);
    const source = `
      const assert = require("node:assert/strict");
      const db = new (${driver})("app.db");
      db.exec("CREATE TABLE t(v)");
      const insert = db.prepare("INSERT INTO t VALUES (zeroblob(:size)) returning length(v) AS n");
      assert.throws(() => insert.get({ size: 100_000 }), /full/);
      assert.equal(insert.get({ size: 7 }).n, 7);
      assert.equal(db.prepare("SELECT count(*) AS n FROM t").get().n, 1);`;
    const env = { ...process.env, XDG_CACHE_HOME: cwd, QUORUMLITE_MAX_DATABASE_BYTES: "100000" };
    const args = [...RUN, process.execPath, "--eval", source];
    const { status, stderr } = await run(process.execPath, args, { cwd, env });
    assert.equal(status, 0, stderr);
  });
}
