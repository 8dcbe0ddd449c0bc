// The worker of ../worker.py for Node.js, beside better-sqlite3. It needs `make node-release`.
//
//   node worker.mjs [compat] FOLDER      `compat` times quorumlite/compat instead of the promise API
//
// A side has a function for each feature. That does one operation for a key, and returns its check.

import { join } from "node:path";
import { createInterface } from "node:readline";
import { driverFeatures } from "./driver.mjs";
import { nativeFeatures } from "./native.mjs";
import { FOLDER, ROWS, builderFeatures, load } from "./workload.mjs";

async function time(operation, count, seed) {
  let check = 0;
  const began = performance.now();
  for (let i = 0; i < count; i++) {
    const result = operation(((seed + i * 7919) % ROWS) + 1);
    // A synchronous driver must not pay for an `await`.
    check += typeof result === "number" ? result : await result;
  }
  return `${(performance.now() - began) / 1000} ${check}`;
}

async function serve(sides) {
  console.log(JSON.stringify(Object.keys(sides.quorumlite)));
  for await (const line of createInterface({ input: process.stdin })) {
    const [feature, side, count, seed] = line.split(" ");
    console.log(await time(sides[side][feature], Number(count), Number(seed)));
  }
}

async function timeDriver(plain) {
  const db = new (load("quorumlite/compat"))(join(FOLDER, "node"));
  await serve({ sqlite: driverFeatures(plain), quorumlite: driverFeatures(db) });
  db.close();
}

async function timeNative(plain) {
  await using node = await load("quorumlite").open(join(FOLDER, "node"));
  const theirs = driverFeatures(plain);
  const theirDialect = new (load("kysely").SqliteDialect)({ database: plain });
  const ourDialect = new (load("quorumlite/kysely").QuorumliteDialect)({ node });
  await serve({
    sqlite: { ...theirs, sync_read: theirs.point_read, ...builderFeatures(theirDialect) },
    quorumlite: { ...nativeFeatures(node), ...builderFeatures(ourDialect) },
  });
}

const plain = new (load("better-sqlite3"))(join(FOLDER, "plain.db"));
await (process.argv[2] === "compat" ? timeDriver(plain) : timeNative(plain));
plain.close();
