// The example for pm2, reloaded under load.

import assert from "node:assert/strict";
import { cpSync, rmSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { freeAddresses, run } from "../test/support.mjs";
import { HERE, project } from "./support.mjs";

/** Uses a new connection, because a worker that stops closes its idle ones. */
function send(url, method, body) {
  return new Promise((resolve, reject) => {
    const receive = (response) =>
      response.statusCode === 200
        ? resolve(json(response))
        : reject(new Error(`status ${response.statusCode}`));
    const signal = AbortSignal.timeout(60_000);
    request(url, { method, agent: false, signal }, receive).on("error", reject).end(body);
  });
}

async function reloadUnderLoad(pm2, url) {
  await pm2("start", "ecosystem.config.cjs");
  const [sent, workers] = [[], new Set()];
  let done = false;
  async function post() {
    while (!done) {
      sent.push(String(sent.length));
      workers.add((await send(url, "POST", sent.at(-1))).worker);
    }
  }
  const reloads = pm2("reload", "notes").then(() => pm2("reload", "notes"));
  const ended = await Promise.allSettled([reloads.finally(() => (done = true)), post(), post()]);
  for (const { reason } of ended) assert.ifError(reason);
  assert.ok(workers.size > 6, `only ${workers.size} workers answered`);
  const stored = await send(url, "GET");
  assert.deepEqual(stored.map((note) => note.text).sort(), sent.sort());
}

export default async function () {
  const cwd = project("pm2", { pm2: "7" });
  cpSync(join(HERE, "..", "..", "examples", "node", "pm2"), cwd, { recursive: true });
  rmSync(join(cwd, "data"), { recursive: true, force: true });
  const [address] = await freeAddresses(1);
  // A separate PM2_HOME gives this test its own daemon.
  const env = { ...process.env, PM2_HOME: join(cwd, "home"), PORT: address.split(":")[1] };
  async function pm2(...args) {
    const options = { cwd, env, timeout: 180_000 };
    const result = await run(process.execPath, ["node_modules/pm2/bin/pm2", ...args], options);
    assert.equal(result.status, 0, result.stdout + result.stderr);
  }
  const error = await reloadUnderLoad(pm2, `http://${address}`).catch(String);
  await pm2("kill");
  return [{ title: "a reload fails no request", error }];
}
