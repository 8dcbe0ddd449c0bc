// A job queue with workers. This uses one node; the same code works in a cluster.
//
//   npm install && node queue.mjs

import { setTimeout as sleep } from "node:timers/promises";
import { open, sql } from "quorumlite";

/** A job whose worker has not finished by then is given to another one. */
const LEASE_SECONDS = 30;

await using node = await open(process.argv[2] ?? ":memory:");
await node.executeScript(`
  CREATE TABLE IF NOT EXISTS job(
    id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER, attempt INTEGER DEFAULT 0, due INTEGER DEFAULT 0);
  CREATE INDEX IF NOT EXISTS job_due ON job(due);
  CREATE TABLE IF NOT EXISTS result(job INTEGER PRIMARY KEY, square INTEGER)`);

/** One statement, so no two workers get the same job. It runs on the leader, and uses its clock. */
async function take() {
  const { rows } = await node.execute(sql`
    UPDATE job SET attempt = attempt + 1, due = unixepoch() + ${LEASE_SECONDS}
    WHERE id = (SELECT id FROM job WHERE due <= unixepoch() ORDER BY due LIMIT 1)
    RETURNING id, n, attempt`);
  return rows[0];
}

/** Both or neither; and nothing where the job has gone to another worker meanwhile. */
function finish({ id, attempt }, square) {
  const stillMine = sql`job WHERE id = ${id} AND attempt = ${attempt}`;
  return node.executeBatch([
    sql`INSERT INTO result SELECT id, ${square} FROM ${stillMine}`,
    sql`DELETE FROM ${stillMine}`,
  ]);
}

/** Until the queue is empty; a service would go on waiting. A job may be begun twice, and has one result. */
async function work() {
  while ((await node.query("SELECT 1 FROM job LIMIT 1")).length > 0) {
    const job = await take();
    if (job === undefined) await sleep(100);
    else await finish(job, job.n ** 2);
  }
}

const numbers = Array.from({ length: 20 }, (_, i) => i + 1);
await node.executeBatch(numbers.map((n) => sql`INSERT INTO job(n) VALUES (${n})`));
await Promise.all([work(), work(), work()]);

const [{ jobs, sum }] = await node.query("SELECT count(*) AS jobs, sum(square) AS sum FROM result");
console.log(`${jobs} jobs are done, and their squares add up to ${sum}`);
