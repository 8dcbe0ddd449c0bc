// A dial-out replica without its cluster.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "quorumlite";
import Database from "quorumlite/compat";
import { DatabaseSync } from "quorumlite/sqlite";
import { directory, freeAddresses } from "./support.mjs";

test("the drivers start and read offline, and writes point to the outbox", async (t) => {
  const [dir, [listen]] = [directory(t), await freeAddresses(1)];
  const shared = { secret: "a secret that only the tests share", timeoutMs: 30_000 };
  const options = { role: "learner", join: [listen], ...shared };
  const server = await open(join(dir, "server"), { listen, ...shared });
  await server.executeBatch(["CREATE TABLE t(v)", "INSERT INTO t VALUES (7)"]);
  await (await open(join(dir, "device"), options)).close();
  await server.close();

  const device = await open(join(dir, "device"), options);
  for (const db of [new Database(device), new DatabaseSync(device)]) {
    db.exec("CREATE TABLE IF NOT EXISTS t(v); BEGIN IMMEDIATE");
    assert.equal(db.prepare("SELECT v FROM t").get().v, 7);
    db.exec("COMMIT");
    assert.equal(db.prepare("SELECT v + 1 AS v FROM t").get().v, 8);
    assert.throws(() => db.exec("DELETE FROM t"), /outbox/);
    db.close();
  }
  await device.close();
});
