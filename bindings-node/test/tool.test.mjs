import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "quorumlite";
import { PACKAGE, directory, run } from "./support.mjs";

const TOOL = join(PACKAGE, "dist", "cli.js");
// One command, which overflows the buffer of its output: Ctrl-C at its end would be lost.
const READY_AND_BUSY =
  "SELECT 'ready' || hex(zeroblob(10000)); " +
  "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c;\n";
const tool = (...args) => run(process.execPath, [TOOL, ...args]);

test("the tool attaches to the node of an application", async (t) => {
  const [dir, closed] = [directory(t), directory(t)];
  await withNode(await open(dir), async (node) => {
    const made = await tool("shell", dir, "CREATE TABLE t AS SELECT 7 AS a", "SELECT a FROM t");
    assert.deepEqual([made.status, made.stdout, made.stderr], [0, "7\n", ""]);
    assert.deepEqual(await node.query("SELECT a FROM t"), [{ a: 7 }]);
    assert.equal((await tool("shell", dir, "SELECT nothing")).status, 1);
  });
  await withNode(await open(closed, { socket: false }), async () => {
    const refused = await tool("status", "--json", closed);
    assert.deepEqual([refused.status, JSON.parse(refused.stderr).error.code], [2, "CONFIG_IN_USE"]);
  });
});

for (const [command, signal, status] of [
  ["serve", "SIGTERM", 0],
  ["shell", "SIGINT", 130],
]) {
  test(`${signal} ends ${command} as it ends the program`, async (t) => {
    const child = spawn(process.execPath, [TOOL, command, directory(t)], { timeout: 60_000 });
    const ended = once(child, "exit");
    child.stdin.write(READY_AND_BUSY);
    assert.match(String(await Promise.race([once(child.stdout, "data"), ended])), /ready/);
    child.kill(signal);
    assert.deepEqual(await ended, [status, null]);
  });
}

async function withNode(node, work) {
  try {
    await work(node);
  } finally {
    await node.close();
  }
}
