import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as esm from "quorumlite";
import { Node, QuorumliteError, open } from "quorumlite";
import { HANG, cluster, directory, freeAddresses, standalone } from "./support.mjs";

test("require and import give the same classes", () => {
  const cjs = createRequire(import.meta.url)("quorumlite");
  for (const name of ["Node", "QuorumliteError", "AbortError", "open", "real"]) {
    assert.equal(typeof cjs[name], "function", name);
    assert.equal(cjs[name], esm[name], name);
  }
});

test("a standalone node keeps its data and its identity", async (t) => {
  const dir = join(directory(t), "n");
  const first = await open(dir);
  const { nodeId } = first.status();
  await first.execute("CREATE TABLE t(a)");
  await first.execute("INSERT INTO t VALUES (?)", [7]);
  await first.close();
  const again = await open(pathToFileURL(dir));
  assert.equal(again.status().nodeId, nodeId);
  assert.equal(again.status().address, null);
  assert.equal(again.status().checkedIndex, 0);
  assert.equal(again.status().snapshot, null);
  assert.deepEqual(await again.query("SELECT a FROM t"), [{ a: 7 }]);
  await again.close();
});

test("repeated and concurrent close", async (t) => {
  const node = await standalone(t);
  assert.equal(node.closed, false);
  const both = [node.close(), node.close()];
  assert.equal(node.closed, true);
  assert.deepEqual(await Promise.all(both), [undefined, undefined]);
  await node.close();
  const closed = { name: "QuorumliteError", kind: "Closed" };
  for (const call of [
    () => node.execute("SELECT 1"),
    () => node.executeBatch(["SELECT 1"]),
    () => node.query("SELECT 1"),
    () => node.transaction(() => {}),
    () => node.members(),
    () => node.waitForLeader(),
    () => node.transferLeadership("n2"),
    () => node.removeMember("n2"),
    () => node.contentHash(),
    () => node.backup("backup.db"),
    async () => node.status(),
  ]) {
    await assert.rejects(call, closed, String(call));
  }
});

test("asyncDispose closes", async (t) => {
  const node = await standalone(t);
  await node[Symbol.asyncDispose]();
  assert.equal(node.closed, true);
  await assert.rejects(node.query("SELECT 1"), { kind: "Closed" });
});

test("two handles on one directory share the node", async (t) => {
  const dir = join(directory(t), "n");
  const a = await open(dir);
  const b = await open(dir);
  await a.execute("CREATE TABLE t(a)");
  await a.close();
  assert.deepEqual(await b.query("SELECT * FROM t", null, { consistency: "linearizable" }), []);
  await b.close();
});

test("a node that was garbage collected releases its directory", async (t) => {
  const dir = join(directory(t), "n");
  const gc = globalThis.gc ?? (await exposeGc());
  await (async () => {
    const lost = await open(dir, { nodeId: "one" });
    await lost.execute("CREATE TABLE t(a)");
  })();
  // Another id is refused as long as the first node is open.
  const deadline = Date.now() + HANG;
  for (;;) {
    gc();
    await new Promise((resolve) => setImmediate(resolve));
    try {
      const other = await open(dir, { listen: (await freeAddresses(1))[0] });
      await other.close();
      break;
    } catch (e) {
      assert.ok(e instanceof QuorumliteError, String(e));
      assert.ok(Date.now() < deadline, `still open: ${e}`);
    }
  }
});

async function exposeGc() {
  const { setFlagsFromString } = await import("node:v8");
  const { runInNewContext } = await import("node:vm");
  setFlagsFromString("--expose-gc");
  return runInNewContext("gc");
}

test("unknown and wrong options are errors, and nothing is opened", async (t) => {
  const dir = join(directory(t), "n");
  const cases = [
    [{ nodeID: "n1" }, "TypeError", /no option 'nodeID'; it has nodeId, listen/],
    [[], "TypeError", /options of open must be an object, not an array: pass \{ /],
    ["n1", "TypeError", /options of open must be an object, not a string/],
    [{ nodeId: 1 }, "TypeError", /nodeId must be a string, not a number/],
    [{ join: "127.0.0.1:7001" }, "TypeError", /join must be an array of strings/],
    [{ join: [1] }, "TypeError", /each item in join must be a string/],
    [{ insecure: 1 }, "TypeError", /insecure must be true or false/],
    [{ announce: 1 }, "TypeError", /announce must be true or false/],
    [{ timeoutMs: "5" }, "TypeError", /timeoutMs must be a number of milliseconds/],
    [{ timeoutMs: -1 }, "RangeError", /timeoutMs must be a number of milliseconds from 0/],
    [{ timeoutMs: NaN }, "RangeError", /timeout/],
    [{ maxLogBytes: 1.5 }, "RangeError", /maxLogBytes must be a whole number/],
    [{ maxLogBytes: 1n }, "TypeError", /maxLogBytes must be a number of bytes, not a bigint/],
    [{ checkIntervalMs: NaN }, "RangeError", /checkIntervalMs must be a number of milliseconds/],
    [{ bigint: "always" }, "TypeError", /bigint must be true or false/],
    [{ ca: 1 }, "TypeError", /ca must be a path/],
    [{ signal: {} }, "TypeError", /signal must be an AbortSignal/],
    [{ secret: "\ud800" }, "TypeError", /secret: the text contains a lone surrogate/],
    [{ checkIntervalMs: 500 }, "QuorumliteError", /checkIntervalMs/, "CONFIG_INVALID"],
    [{ failureTimeoutMs: 500 }, "QuorumliteError", /failureTimeoutMs/, "CONFIG_INVALID"],
    [{ nodeId: "a b" }, "QuorumliteError", /nodeId/, "CONFIG_INVALID"],
    [{ role: "king" }, "QuorumliteError", /role/, "CONFIG_INVALID"],
    [{ consistency: "some" }, "QuorumliteError", /consistency/, "CONFIG_INVALID"],
    [{ timeoutMs: 0 }, "QuorumliteError", /timeout/, "CONFIG_INVALID"],
    [{ maxLogBytes: 1 }, "QuorumliteError", /maxLogBytes/, "CONFIG_INVALID"],
    [{ join: ["127.0.0.1:1"] }, "QuorumliteError", /listen/, "CONFIG_INVALID"],
    [{ announce: true }, "QuorumliteError", /announce/, "CONFIG_INVALID"],
    [{ listen: "nowhere" }, "QuorumliteError", /listen/, "CONFIG_INVALID"],
    [{ listen: "0.0.0.0:0", advertise: "a:1" }, "QuorumliteError", /secret/, "CONFIG_INVALID"],
    [{ ca: "a" }, "QuorumliteError", /set together/, "CONFIG_INVALID"],
    [
      { secret: "a secret for tests", ca: "a", cert: "b", key: "c" },
      "QuorumliteError",
      /cannot be combined/,
      "CONFIG_INVALID",
    ],
  ];
  for (const [options, name, message, code] of cases) {
    const expected =
      code === undefined ? { name, message } : { name, message, code, kind: "Config" };
    await assert.rejects(open(dir, options), expected, JSON.stringify(options, String));
  }
  for (const wrong of [undefined, null, 1, {}, new URL("https://example.org"), "a\0b"]) {
    await assert.rejects(open(wrong), { name: "TypeError" }, String(wrong));
  }
  assert.equal(existsSync(dir), false);
  assert.throws(() => new Node(), { name: "TypeError", message: /use open/ });
});

test("three nodes: writes on each, reads on each, leadership, members", async (t) => {
  const nodes = await cluster(t);
  const [n1, n2, n3] = nodes.values();
  await n1.execute("CREATE TABLE t(who TEXT)");
  for (const [id, node] of nodes) await node.execute("INSERT INTO t VALUES (?)", [id]);
  for (const node of nodes.values()) {
    const rows = await node.query("SELECT who FROM t ORDER BY who", null, {
      consistency: "linearizable",
      maxStalenessMs: 60_000,
      timeoutMs: 20_000,
    });
    assert.deepEqual(rows.arrays, [["n1"], ["n2"], ["n3"]]);
  }
  const members = await n2.members();
  assert.deepEqual(
    members.map((m) => [m.nodeId, m.role, m.reachable]),
    [1, 2, 3].map((i) => [`n${i}`, "voter", true]),
  );
  assert.equal(await n3.waitForLeader({ timeoutMs: HANG }), n1.status().leaderId);
  const next = n1.status().leaderId === "n2" ? "n3" : "n2";
  await n1.transferLeadership(next, { timeoutMs: 20_000 });
  assert.equal(await nodes.get(next).waitForLeader({ timeoutMs: HANG }), next);
  const hashes = new Set();
  for (const node of nodes.values()) {
    await node.query("SELECT 1", [], { consistency: "linearizable" });
    hashes.add((await node.contentHash()).hash);
  }
  assert.equal(hashes.size, 1);
  await assert.rejects(n1.transferLeadership("nobody"), { kind: "Config" });
  const gone = next === "n2" ? "n3" : "n2";
  await n1.demote(gone);
  await n1.promote(gone);
  await nodes.get(next).removeMember(gone);
  assert.equal((await nodes.get(next).members()).length, 2);
});

test("nodes with the same peers form one cluster", async (t) => {
  const dir = directory(t);
  const peers = await freeAddresses(3);
  const nodes = await Promise.all(
    peers.map((listen, i) =>
      open(join(dir, `${i}`), { listen, peers, secret: "a secret for tests", timeoutMs: 60_000 }),
    ),
  );
  t.after(() => Promise.all(nodes.map((node) => node.close())));
  assert.equal(new Set(nodes.map((node) => node.status().clusterId)).size, 1);
  assert.equal((await nodes[0].members()).length, 3);
});
