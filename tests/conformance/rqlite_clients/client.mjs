// Exercises rqlite-js. run.py describes the protocol.

import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import rqlite from "rqlite-js";

const [username, password, ...addresses] = process.argv.slice(2);
const urls = addresses.map((address) => `http://${address}`);
const options = { authentication: { username, password } };

async function succeeds(call) {
  const results = await call;
  assert.ifError(results.getFirstError());
  return results;
}

async function check(url) {
  const db = new rqlite.DataApiClient(url, options);
  await succeeds(db.execute("CREATE TABLE js (name TEXT UNIQUE, score REAL, done BOOLEAN, note)"));
  const row = { name: "Zoë's 東京 & 100%", score: 2.75, done: true, note: null };
  const insert = ["INSERT INTO js VALUES (:name, :score, :done, :note)", row];
  const written = (await succeeds(db.execute([insert]))).get(0);
  assert.deepEqual([written.getLastInsertId(), written.getRowsAffected()], [1, 1]);

  const undone = "INSERT INTO js (name) VALUES ('undone')";
  const failed = await db.execute([undone, insert], { transaction: true });
  assert.equal(failed.getFirstError()?.message, "UNIQUE constraint failed: js.name");
  for (const level of [undefined, "linearizable", "strong"]) {
    for (const select of ["SELECT * FROM js", [["SELECT * FROM js WHERE name = ?", row.name]]]) {
      const results = await succeeds(db.query(select, { level, timings: true }));
      assert.deepEqual(results.toArray(), [row]);
      assert.ok(results.getTime() > 0);
    }
  }

  const status = await new rqlite.StatusApiClient(url, options).status();
  assert.match(status.body.store.leader.node_id, /^n[123]$/);
  const backup = await buffer(await new rqlite.BackupApiClient(url, options).backup());
  assert.ok(backup.includes("東京"));
  await assert.rejects(new rqlite.DataApiClient(url).query("SELECT 1"), /401/);
  await succeeds(db.execute("DROP TABLE js"));
}

for (const url of urls) await check(url);

const db = new rqlite.DataApiClient(urls, options);
for (let number = 0; ; number++) {
  try {
    db.setNextActiveHostIndex();
    await succeeds(db.execute([["INSERT INTO writes VALUES ('rqlite-js', ?)", number]]));
    console.log(String(number));
  } catch (error) {
    console.error(number, error.message);
    await setTimeout(50);
  }
}
