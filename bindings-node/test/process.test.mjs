// The host process may change its working directory, retarget symlinks, or move open directories.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  unlinkSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { check, open } from "quorumlite";
import { directory, freeAddresses, program } from "./support.mjs";

const SMALL_LOG = { maxLogBytes: 4 << 20 };

// Parameters are stored in the log, so this creates many segments.
function write(node) {
  return node.execute("INSERT INTO t VALUES (?)", [Buffer.alloc(100_000)]);
}

async function filled(dir, rows) {
  const node = await open(dir, SMALL_LOG);
  await node.execute("CREATE TABLE t(a)");
  for (let i = 0; i < rows; i++) await write(node);
  return node;
}

async function count(dir) {
  assert.equal((await check(dir)).ok, true);
  const node = await open(dir);
  const [{ n }] = await node.query("SELECT count(*) AS n FROM t");
  await node.close();
  return n;
}

test("changing the working directory does not redirect a node", async (t) => {
  const dir = directory(t);
  const [one, two] = ["one", "two"].map((name) => join(dir, name));
  mkdirSync(one);
  mkdirSync(two);
  await (await filled(join(two, "data"), 60)).close();
  // This affects the whole process, so use a child process.
  const ended = await program(
    `import { open } from "quorumlite";
     ${write}
     const [one, two] = process.argv.slice(1);
     process.chdir(one);
     const node = await open("data", ${JSON.stringify(SMALL_LOG)});
     await node.execute("CREATE TABLE t(a)");
     process.chdir(two);
     for (let i = 0; i < 90; i++) await write(node);
     await node.close();`,
    [one, two],
  );
  assert.deepEqual([ended.status, ended.stderr], [0, ""]);
  assert.deepEqual([await count(join(one, "data")), await count(join(two, "data"))], [90, 60]);
});

test("retargeting a symlink does not redirect a node", async (t) => {
  const dir = directory(t);
  const [one, two, current] = ["one", "two", "current"].map((name) => join(dir, name));
  mkdirSync(one);
  mkdirSync(two);
  await (await filled(join(two, "data"), 60)).close();
  symlinkSync(one, current);
  const node = await filled(join(current, "data"), 0);
  unlinkSync(current);
  symlinkSync(two, current);
  for (let i = 0; i < 90; i++) await write(node);
  await node.close();
  assert.deepEqual([await count(join(one, "data")), await count(join(two, "data"))], [90, 60]);
});

test("moving the directory stops the node without data loss", async (t) => {
  const dir = directory(t);
  const node = await filled(join(dir, "n"), 0);
  renameSync(join(dir, "n"), join(dir, "moved"));
  let written = 0;
  await assert.rejects(
    async () => {
      for (; written < 1000; written++) await write(node);
    },
    (e) => /STORAGE_REPLACED/.test(`${e.code} ${e.message}`),
  );
  await node.close();
  // The failed write may have been applied.
  assert.ok([0, 1].includes((await count(join(dir, "moved"))) - written));
});

test("open after the directory was removed", async (t) => {
  const dir = join(directory(t), "n");
  const removed = await filled(dir, 1);
  rmSync(dir, { recursive: true });
  const node = await open(dir);
  await node.execute("CREATE TABLE other(a)");
  assert.deepEqual((await node.query("SELECT name FROM sqlite_schema")).arrays, [["other"]]);
  await removed.close();
  await node.execute("INSERT INTO other VALUES (1)");
  await node.close();
});

test("a child process keeps neither port nor directory", async (t) => {
  const [listen] = await freeAddresses(1);
  const dir = join(directory(t), "n");
  const node = await open(dir, { listen, secret: "a secret for tests" });
  await node.execute("CREATE TABLE t(a)");
  const child = spawn(process.execPath, ["-e", "setInterval(() => {}, 1000)"], { stdio: "ignore" });
  t.after(() => child.kill("SIGKILL"));
  await once(child, "spawn");
  await node.close();
  const again = await open(dir, { listen, secret: "a secret for tests" });
  await again.execute("INSERT INTO t VALUES (1)");
  await again.close();
  assert.equal(child.exitCode, null);
});

test("a wildcard address cannot be advertised", async (t) => {
  for (const advertise of ["0.0.0.0:7001", "[::]:7001"]) {
    const options = { listen: "127.0.0.1:7001", advertise, secret: "a secret for tests" };
    await assert.rejects(open(join(directory(t), "n"), options), { code: "CONFIG_INVALID" });
  }
});

test("output to closed standard streams does not reach data files", async (t) => {
  const dir = join(directory(t), "n");
  const ended = await program(
    `import { closeSync, fstatSync, writeSync } from "node:fs";
     import { open } from "quorumlite";
     ${write}
     const [dir] = process.argv.slice(1);
     const close = (standard) => { try { closeSync(standard); } catch {} };
     // Another thread may be reading a file under that number.
     const isDevice = (standard) => { try { return fstatSync(standard).isCharacterDevice(); } catch {} };
     await (await open(dir)).close(); // what the runtime needs is open
     [0, 1, 2].forEach(close);
     const node = await open(dir, ${JSON.stringify(SMALL_LOG)});
     await node.execute("CREATE TABLE t(a)");
     for (let i = 0; i < 30; i++) {
       [1, 2].filter(isDevice).forEach(close); // for the next segment of the log
       await write(node);
       for (const standard of [1, 2]) {
         try { writeSync(standard, "a message that must not destroy the log"); } catch {}
       }
     }
     await node.close();`,
    [dir],
  );
  assert.deepEqual([ended.status, ended.signal], [0, null]);
  const files = readdirSync(dir, { recursive: true })
    .map((name) => join(dir, name))
    .filter((path) => statSync(path).isFile());
  assert.ok(files.length > 5);
  assert.deepEqual(
    files.filter((path) => readFileSync(path).includes("a message that")),
    [],
  );
  assert.equal(await count(dir), 30);
});
