import assert from "node:assert/strict";
import { createReadStream, createWriteStream, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { Readable, Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { open } from "quorumlite";
import { directory, standalone } from "./support.mjs";

test("a backup is a SQLite file, and a dump loads into another node", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  await node.execute("INSERT INTO t VALUES ('x')");
  const dir = directory(t);
  const path = join(dir, "copy.db");
  const made = await node.backup(path, { vacuum: true });
  assert.deepEqual(made, {
    index: node.status().appliedIndex,
    bytes: statSync(path).size,
    warnings: [],
  });
  assert.equal(readFileSync(path).subarray(0, 15).toString(), "SQLite format 3");
  const again = await open(":memory:", { importFile: path });
  assert.deepEqual(await again.query("SELECT a FROM t"), [{ a: "x" }]);
  await again.close();
  await assert.rejects(node.backup(path), { kind: "Config", code: "CONFIG_EXISTS" });
  await node.backup(pathToFileURL(path), { format: "sql", overwrite: true });
  const other = await open(":memory:");
  t.after(() => other.close());
  await other.executeScriptFile(path);
  assert.deepEqual(await other.query("SELECT a FROM t"), [{ a: "x" }]);
  await assert.rejects(node.backup(path, { format: "zip" }), { code: "CONFIG_INVALID" });
  await assert.rejects(node.backup(path, { formats: "sql" }), TypeError);
});

test("loading a file replaces the database", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  await node.execute("INSERT INTO t VALUES ('x')");
  const path = join(directory(t), "copy.db");
  await node.backup(path);
  await node.execute("DROP TABLE t");
  const loaded = await node.load(pathToFileURL(path));
  assert.equal(loaded.index, node.status().appliedIndex);
  assert.deepEqual(await node.query("SELECT a FROM t"), [{ a: "x" }]);
  await assert.rejects(node.load(`${path}.none`), { kind: "Config", code: "CONFIG_LOAD" });
  await assert.rejects(node.load(path, { signal: AbortSignal.abort() }), { name: "AbortError" });
});

test("an encrypted backup loads only with its key", async (t) => {
  const node = await standalone(t);
  const key = "the key of this backup";
  const path = join(directory(t), "backup");
  await node.execute("CREATE TABLE t AS SELECT 'x' AS a");
  await node.backup(path, { key });
  await assert.rejects(node.load(path), { code: "CONFIG_LOAD", message: /is encrypted/ });
  for (const source of [path, createReadStream(path)]) {
    await node.execute("DROP TABLE t");
    await node.load(source, { key });
    assert.deepEqual(await node.query("SELECT a FROM t"), [{ a: "x" }]);
  }
});

test("backup and load accept streams", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t AS SELECT zeroblob(1500000) AS a");
  const path = join(directory(t), "copy.gz");
  const [file, updates] = [createWriteStream(path), []];
  const made = await node.backup(file, { compress: true, progress: (now) => updates.push(now) });
  await finished(file.end());
  assert.equal(made.bytes, statSync(path).size);
  const { length } = gunzipSync(readFileSync(path));
  assert.deepEqual(updates.at(-1), { stage: "compress", done: length, total: length });
  const chunks = [];
  await node.backup(new WritableStream({ write: (chunk) => void chunks.push(chunk) }));
  for (const from of [createReadStream(path), Readable.toWeb(Readable.from(chunks))]) {
    await node.execute("DELETE FROM t");
    await node.load(from);
    assert.deepEqual(await node.query("SELECT length(a) AS n FROM t"), [{ n: 1500000 }]);
  }
});

test("a failed or stalled stream changes nothing", async (t) => {
  const node = await standalone(t);
  await node.execute("CREATE TABLE t(a)");
  const broken = new Writable({ write: (_piece, _encoding, done) => done(new Error("full")) });
  await assert.rejects(node.backup(broken), /full/);
  const missing = join(directory(t), "none", "copy.db");
  await assert.rejects(node.backup(createWriteStream(missing)), { code: "ENOENT" });
  const abort = new AbortController();
  const still = new Writable({ write: () => abort.abort() });
  await assert.rejects(node.backup(still, { signal: abort.signal }), { name: "AbortError" });
  await assert.rejects(node.load(createReadStream(missing)), { code: "ENOENT" });
  await assert.rejects(node.load(Readable.from(["text"])), TypeError);
  await assert.rejects(node.load(Readable.from([])), { code: "CONFIG_LOAD" });
  assert.deepEqual(await node.query("SELECT a FROM t"), []);
});

test("point-in-time recovery from automatic backups", { timeout: 60_000 }, async (t) => {
  const store = { url: pathToFileURL(directory(t)), key: "a key that nobody guesses" };
  const node = await standalone(t, { backups: { ...store, continuousMs: 20, keep: 2 } });
  const backedUp = async () => {
    while (node.status().backupIndex < node.status().appliedIndex)
      await sleep(10, 0, { signal: t.signal });
  };
  await node.execute("CREATE TABLE t(a)");
  await backedUp();
  await node.execute("INSERT INTO t VALUES ('x')");
  const [toIndex, toTime] = [node.status().appliedIndex, new Date()];
  while (Date.now() <= toTime.getTime()) await sleep(1);
  await node.execute("DELETE FROM t");
  await backedUp();
  assert.ok(node.status().problems.every(({ code }) => code !== "BACKUPS_FAILING"));
  for (const [goal, rows] of [
    [{}, 0],
    [{ toIndex }, 1],
    [{ toTime }, 1],
  ]) {
    const again = await open(":memory:", { restore: { ...store, ...goal } });
    assert.equal((await again.query("SELECT a FROM t")).length, rows);
    await again.close();
  }
  await node.close();
  const restore = (more) => open(":memory:", { restore: { url: store.url, ...more } });
  await assert.rejects(restore({}), { kind: "Config", code: "CONFIG_INVALID" });
  await assert.rejects(restore({ options: { region: "x" } }), { code: "CONFIG_INVALID" });
  await assert.rejects(restore({ toTime: "yesterday" }), TypeError);
  await assert.rejects(restore({ totime: new Date() }), TypeError);
});
