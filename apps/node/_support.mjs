// Shared by the Node.js scenarios. See ../README.md.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";

/** The numbers from 0 to `count - 1`. */
export const range = (count) => Array.from({ length: count }, (_, i) => i);

/** Runs `step(i)` for `total * SCALE` values of `i`, from concurrent tasks. Returns the results in order. */
export async function concurrently(tasks, total, step) {
  const count = Math.max(4 * tasks, Math.round(total * Number(process.env.SCALE ?? 1)));
  const results = [];
  const task = async (first) => {
    for (let i = first; i < count; i += tasks) {
      if (i === count >> 1) console.log("halfway");
      results[i] = await step(i);
    }
  };
  await Promise.all(range(tasks).map(task));
  return results;
}

/** Runs a command, which must succeed. */
export async function run(command, ...args) {
  const [status] = await once(spawn(command, args, { stdio: "inherit" }), "exit");
  assert.equal(status, 0, `${command} ${args.join(" ")} failed`);
}

/** The number of this process if `runWorkers` started it. */
export const worker = process.argv[2];

/** Runs this program in `count` more processes, and waits for them. */
export function runWorkers(count) {
  return Promise.all(range(count).map((i) => run(process.execPath, process.argv[1], String(i))));
}

export function result(value) {
  console.log(`result ${JSON.stringify(value)}`);
}
