// The options, results and calls of a device. The Python and Rust tests check their behavior.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { open, signOut } from "quorumlite";
import { HANG, directory, standalone } from "./support.mjs";

const COUNT = "SELECT count(*) FROM note";

async function serverAndDevice(t) {
  const server = await standalone(t, { listen: "127.0.0.1:0", secret: "a secret for tests" });
  await server.execute("CREATE TABLE note(id TEXT PRIMARY KEY)");
  const dir = join(directory(t), "device");
  const device = await open(dir, {
    role: "learner",
    join: [server.status().address],
    token: await server.issueToken("ann", { rights: "write" }),
    offlineWrites: true,
    timeoutMs: HANG,
  });
  t.after(() => device.close());
  return { server, device, dir };
}

test("an offline write is visible, is not confirmed, and is sent with a renewed token", async (t) => {
  const { server, device } = await serverAndDevice(t);
  await device.suspend();
  const result = await device.execute("INSERT INTO note VALUES (uuid7())");
  const [write] = await device.outbox.pending();
  assert.deepEqual([result.confirmed, result.outboxId, write.database], [false, write.id, "main"]);
  assert.equal(await device.queryValue(COUNT), 1);
  assert.equal(await device.queryValue(COUNT, [], { confirmed: true }), 0);

  await device.setToken(await server.issueToken("ann", { rights: "write" }));
  await device.resume();
  await device.outbox.flush();
  assert.equal(await server.queryValue(COUNT), 1);
});

test("a rejected write has its times and its rows as objects, and is applied again", async (t) => {
  const { server, device } = await serverAndDevice(t);
  await server.execute('CREATE TABLE job(id INTEGER PRIMARY KEY, "__proto__")');
  await server.execute("INSERT INTO job VALUES (1, 'first')");
  await device.query("SELECT 1", [], { consistency: "linearizable" });
  await device.suspend();
  const { outboxId } = await device.execute(`UPDATE job SET "__proto__" = 'phone'`);
  const [pending] = await device.outbox.pending();
  assert.deepEqual([pending.rejectedAtMs, pending.rows], [null, []]);
  await assert.rejects(device.outbox.applyAgain(outboxId), { code: "CONFIG_INVALID" });
  await assert.rejects(device.outbox.applyAgain("1"), TypeError);

  await server.execute(`UPDATE job SET "__proto__" = 'office'`);
  await device.resume();
  await device.outbox.flush();
  await device.query("SELECT 1", [], { consistency: "linearizable" });
  const [write] = await device.outbox.rejected();
  const [seen, wanted, found] = ["first", "phone", "office"].map((text) => ({
    id: 1,
    ["__proto__"]: text,
  }));
  assert.deepEqual(write.rows, [{ table: "job", key: ["id"], seen, wanted, found }]);
  for (const ms of [write.addedAtMs, write.rejectedAtMs]) {
    assert.ok(Math.abs(Date.now() - ms) < 3_600_000, `${ms} is not in milliseconds since 1970`);
  }

  assert.ok((await device.outbox.applyAgain(write.id)) > write.id);
  await device.outbox.flush();
  assert.deepEqual(await device.outbox.rejected(), []);
  assert.equal(await server.queryValue('SELECT "__proto__" FROM job'), "phone");
});

test("signOut discards pending writes only if it is told to", async (t) => {
  const { device, dir } = await serverAndDevice(t);
  await device.suspend();
  await device.execute("INSERT INTO note VALUES ('a')");
  await assert.rejects(device.signOut(), { code: "CONFIG_PENDING_WRITES" });
  await device.close();
  await assert.rejects(signOut(dir), { code: "CONFIG_PENDING_WRITES" });
  await signOut(dir, { discardPending: true });
  await signOut(dir);
});

test("signOut closes the node", async (t) => {
  const { device } = await serverAndDevice(t);
  await device.signOut();
  assert.equal(device.closed, true);
});
