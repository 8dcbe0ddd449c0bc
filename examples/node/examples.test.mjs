// Runs the examples as their header comments describe: `npm test`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { directory, freeAddresses, run } from "../../bindings-node/test/support.mjs";

// Or a copy of them, in a project that has the package from its tarball.
const cwd = process.env.EXAMPLES ?? import.meta.dirname;

test("the queue", async () => {
  const { stdout, stderr } = await run(process.execPath, ["queue.mjs"], { cwd });
  assert.deepEqual([stderr, stdout], ["", "20 jobs are done, and their squares add up to 2870\n"]);
});

test("three servers, of which one is killed", { timeout: 300_000 }, async (t) => {
  const children = [];
  t.after(() => children.forEach((child) => child.kill("SIGKILL")));
  const env = {
    ...process.env,
    PEERS: (await freeAddresses(3)).join(),
    DATA: directory(t),
    PORT: "0",
  };
  async function start(i) {
    const stdio = ["ignore", "pipe", "inherit"];
    const child = spawn(process.execPath, ["server.mjs", i], { cwd, env, stdio });
    children.push(child);
    for await (const url of createInterface(child.stdout)) return { child, url };
    assert.fail(`server ${i} has ended`);
  }
  /** As a client does: again, while the cluster says "later". */
  async function ask({ url }, request) {
    for (;;) {
      const response = await fetch(`${url}/notes`, request);
      const body = await response.json();
      if (response.status !== 503) return body;
    }
  }
  const post = (server, text) =>
    ask(server, {
      method: "POST",
      headers: { "content-type": "application/json", "idempotency-key": text },
      body: JSON.stringify({ text }),
    });

  const [one, two, three] = await Promise.all(["1", "2", "3"].map(start));
  const [a, b] = [
    { id: 1, text: "a" },
    { id: 2, text: "b" },
  ];
  assert.deepEqual(await post(one, "a"), a);
  one.child.kill("SIGKILL");
  await once(one.child, "exit");
  assert.deepEqual(await post(two, "a"), a);
  assert.deepEqual(await post(three, "b"), b);
  const back = await start("1");
  assert.deepEqual(await ask(back), [b, a]);
  for (const { child } of [back, two, three]) {
    child.kill("SIGTERM");
    assert.deepEqual(await once(child, "exit"), [0, null]);
  }
});
