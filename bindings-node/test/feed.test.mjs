// The JavaScript API for feeds. The core tests their guarantees.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { standalone } from "./support.mjs";

async function withFeed(t, options, nodeOptions) {
  const node = await standalone(t, nodeOptions);
  await node.executeBatch(["CREATE TABLE t(v)", "CREATE TABLE u(a, __proto__)"]);
  await node.createFeed("f", options);
  return node;
}

test("a commit has JavaScript values, and each row has its table's columns", async (t) => {
  const node = await withFeed(t);
  const feed = await node.feed("f");
  await node.execute("INSERT INTO t(rowid, v) VALUES (1 << 60, 1.5)");
  assert.equal((await feed.next()).changes[0].op, "insert");
  const [{ index }] = await node.executeBatch([
    "UPDATE t SET v = x'01'",
    "INSERT INTO u VALUES ('a', NULL)",
    "CREATE TABLE w(x)",
  ]);
  const { time, changes, ...rest } = await feed.next();
  const [{ position }] = await node.feeds();
  const origin = { database: "main", writer: null };
  assert.deepEqual(rest, { position, index, last: true, snapshot: false, ...origin });
  assert.ok(Math.abs(time.getTime() - Date.now()) < 60_000);
  const of = (table) => changes.find((change) => change.table === table);
  assert.deepEqual(of("t"), {
    op: "update",
    table: "t",
    before: { v: 1.5 },
    after: { v: Buffer.of(1) },
    oldRowid: 1n << 60n,
    newRowid: 1n << 60n,
    keyChanged: false,
    sql: null,
  });
  assert.deepEqual([of("u").before, of("u").after], [null, { a: "a", ["__proto__"]: null }]);
  assert.deepEqual([of("w").op, of("w").sql], ["schema", "CREATE TABLE w(x)"]);
});

test("after an abort, a standby continues from the last acknowledgement", async (t) => {
  const node = await withFeed(t, { tables: ["t"] });
  for (const v of [1, 2, 3]) await node.execute("INSERT INTO t VALUES (?)", [v]);
  const controller = new AbortController();
  const active = await node.feed("f", { signal: controller.signal });
  const standby = await node.feed("f");
  assert.equal(await standby.next({ timeoutMs: 10 }), null);
  const commits = await Promise.all([active.next(), active.next(), active.next()]);
  const values = commits.map(({ changes }) => changes[0].after.v);
  assert.deepEqual(values, [1, 2, 3]);
  await assert.rejects(active.ack(commits[0]), TypeError);
  assert.throws(() => active.ackStatement(1.5), RangeError);
  await active.ack(commits[0].position);
  controller.abort();
  await assert.rejects(active.next(), { name: "AbortError" });

  for await (const commit of standby) {
    assert.deepEqual(commit, commits[1]);
    const work = async (tx) => {
      await tx.execute("INSERT INTO u(a) VALUES (2)");
      await tx.execute(standby.ackStatement(commit.position));
    };
    await node.transaction(work);
    await assert.rejects(node.transaction(work), { code: "CONFLICT_FEED", retryable: false });
    break;
  }
  assert.deepEqual(await node.query("SELECT a FROM u"), [{ a: 2 }]);
  assert.deepEqual(await (await node.feed("f")).next({ timeoutMs: 30_000 }), commits[2]);
});

test("feed options are validated and listed", async (t) => {
  const node = await withFeed(t, { tables: ["t"], maxBytes: 2 ** 33, lossy: true });
  await assert.rejects(node.createFeed("g", { tables: "t" }), TypeError);
  await assert.rejects(node.createFeed("g", { maxBytes: -1 }), RangeError);
  const webhook = { url: "http://127.0.0.1/", format: "xml" };
  await assert.rejects(node.createFeed("g", { webhook }), { code: "CONFIG_FEED" });
  await assert.rejects(node.resumeFeed("g"), { code: "CONFIG_FEED_UNKNOWN" });
  const listed = (await node.feeds()).map((f) => [
    f.name,
    f.tables,
    f.maxBytes,
    f.webhookUrl,
    f.lossy,
  ]);
  assert.deepEqual(listed, [["f", ["t"], 2 ** 33, null, true]]);
});

test("a webhook uses the given URL, credential and format", { timeout: 30_000 }, async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const received = once(server, "request");
  const url = new URL(`http://127.0.0.1:${server.address().port}/changes`);
  const webhook = { url, credential: "shop", format: "debezium" };
  const credentials = { shop: `whsec_${btoa("k".repeat(24))}` };
  const node = await withFeed(t, { webhook }, { credentials });
  await node.execute("INSERT INTO t VALUES (1)");
  const [request, response] = await received;
  assert.match(request.headers["webhook-signature"], /^v1,/);
  assert.match(await text(request), /"op":"c"/);
  response.end();
});

test("a feed follows a pattern of databases", async (t) => {
  const node = await withFeed(t, { databases: ["users/*"] });
  const ann = await node.createDatabase("users/ann");
  await ann.execute("CREATE TABLE t(v)");
  const feed = await node.feed("f");
  assert.equal((await feed.next()).database, "users/ann");
  assert.deepEqual((await node.feeds())[0].databases, ["users/*"]);
});
