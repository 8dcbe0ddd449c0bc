// Four processes share one limit for each of five clients.
// packages: rate-limiter-flexible@11.7.1 better-sqlite3@13.2.0 node@26.15.1

import { readFileSync, writeFileSync } from "node:fs";
import Database from "better-sqlite3";
import { RateLimiterRes, RateLimiterSQLite } from "rate-limiter-flexible";
import { concurrently, range, result, runWorkers, worker } from "./_support.mjs";

const storeClient = new Database("app.db");
storeClient.pragma("journal_mode = WAL");
const options = {
  storeClient,
  storeType: "better-sqlite3",
  tableName: "limits",
  points: 20,
  duration: 86_400,
};
const limiter = await new Promise((resolve, reject) => {
  const created = new RateLimiterSQLite(options, (error) =>
    error ? reject(error) : resolve(created),
  );
});

if (worker) {
  const refused = (reason) => (reason instanceof RateLimiterRes ? false : Promise.reject(reason));
  const answers = await concurrently(4, 500, (i) =>
    limiter.consume(`client${i % 5}`).catch(refused),
  );
  writeFileSync(`allowed${worker}`, String(answers.filter(Boolean).length));
} else {
  await runWorkers(4);
  await limiter.reward("client0", 3);
  await limiter.delete("client4");
  const states = await Promise.all(range(5).map((i) => limiter.get(`client${i}`)));
  result({
    allowed: range(4).reduce((total, i) => total + Number(readFileSync(`allowed${i}`)), 0),
    consumed: states.map((state) => state?.consumedPoints),
  });
}
