// Several processes on one directory, and nodes that linger.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Worker } from "node:worker_threads";
import { open } from "quorumlite";
import Database from "quorumlite/compat";
import { PACKAGE, directory, program } from "./support.mjs";

const BUSY_OWNER = `
  const db = new (require("quorumlite/compat"))(process.argv[1]);
  db.exec("CREATE TABLE t(a)");
  require("node:fs").writeSync(1, "open");
  for (;;);
`;

test("a busy owner serves clients, which take over from it", { timeout: 60_000 }, async (t) => {
  const dir = directory(t);
  const stdio = ["ignore", "pipe", "inherit"];
  const owner = spawn(process.execPath, ["-e", BUSY_OWNER, dir], { cwd: PACKAGE, stdio });
  t.after(() => owner.kill("SIGKILL"));
  await once(owner.stdout, "data");
  await assert.rejects(open(dir, { exclusive: true }), { code: "CONFIG_IN_USE" });

  const node = await open(dir);
  assert.deepEqual([node.isOwner, node.status().ownerPid], [false, owner.pid]);
  const session = node.session({ busyTimeoutMs: 123 });
  assert.deepEqual((await session.execute("PRAGMA busy_timeout")).rows, [{ timeout: 123 }]);
  await node.close();

  const db = new Database(dir);
  db.function("twice", { deterministic: true }, (a) => 2 * a);
  const insert = db.transaction((a) => db.prepare("INSERT INTO t VALUES (twice(?))").run(a));
  insert(1);
  owner.kill("SIGKILL");
  await once(owner, "exit");
  insert(2);
  assert.deepEqual(db.prepare("SELECT a FROM t").pluck().all(), [2, 4]);
  db.close();
});

test("a directory can be deleted and created again while its node lingers", (t) => {
  const dir = join(directory(t), "n");
  for (let i = 0; i < 3; i++) {
    const db = new Database(dir);
    assert.deepEqual(db.prepare("SELECT name FROM sqlite_schema").all(), []);
    db.exec("CREATE TABLE t(a)").close();
    rmSync(dir, { recursive: true });
  }
});

test("a lingering node does not delay exit", async (t) => {
  const source = `
    import Database from "quorumlite/compat";
    new Database(process.argv[1]).close();
    console.log(Date.now());
  `;
  const { status, stdout, stderr } = await program(source, [directory(t)]);
  assert.deepEqual([status, stderr], [0, ""]);
  assert.ok(Date.now() - Number(stdout) < 1900);
});

test("a worker that ends releases its write lock, but not the shared node", async (t) => {
  const dir = directory(t);
  const db = new Database(dir).exec("CREATE TABLE t(a)");
  const source = `
    const { workerData } = require("node:worker_threads");
    globalThis.db = new (require(workerData.compat))(workerData.dir);
    db.exec("BEGIN; INSERT INTO t VALUES (1)");
  `;
  const workerData = { dir, compat: join(PACKAGE, "dist", "compat", "index.js") };
  await once(new Worker(source, { eval: true, workerData }), "exit");
  db.exec("INSERT INTO t VALUES (2)");
  assert.deepEqual(db.prepare("SELECT a FROM t").pluck().all(), [2]);
  db.close();
});
