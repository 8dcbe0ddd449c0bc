// Three processes share a key-value cache with namespaces.
// packages: keyv@6.2.0 @keyv/sqlite@6.2.0 node@26.15.1

import assert from "node:assert/strict";
import KeyvSqlite from "@keyv/sqlite";
import Keyv from "keyv";
import { concurrently, result, runWorkers, worker } from "./_support.mjs";

function open(namespace) {
  const store = new KeyvSqlite({ uri: "sqlite://app.db", wal: true, busyTimeout: 10_000 });
  return new Keyv({ store, namespace }).on("error", assert.ifError);
}

const cache = open("pages");
if (worker) {
  await concurrently(4, 300, async (i) => {
    const key = `${worker}/${i}`;
    await cache.set(key, { i, body: Buffer.of(i) }, 3_600_000);
    assert.equal((await cache.get(key)).i, i);
    await cache.setMany(["a", "b"].map((value) => ({ key: `${key}/${value}`, value })));
    if (i % 3 === 0) await cache.deleteMany([key, `${key}/a`]);
  });
} else {
  await cache.set("home", "welcome");
  const sessions = open("sessions");
  await sessions.set("home", "other");
  await runWorkers(3);
  await sessions.clear();
  result(Object.fromEntries(await Array.fromAsync(cache.iterator())));
  await sessions.disconnect();
}
await cache.disconnect();
