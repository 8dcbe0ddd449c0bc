// Shared by the tests: directories, ports, clusters, other processes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { open } from "quorumlite";
import { TestCluster } from "quorumlite/testing";

/** The folder of the package. */
export const PACKAGE = dirname(import.meta.dirname);

/** A timeout that only a hang exceeds, in milliseconds. */
export const HANG = 60_000;

/** The timeout of a call that must end in another way. A test that waits for it hangs. */
export const HOUR = 3_600_000;

/** Options for a test that fails by hanging. Node.js sets no limit by itself. */
export const GUARDED = { timeout: 5 * HANG };

/** More streams than a database may have open, so that the last ones fail if all of them leak. */
export const TOO_MANY_STREAMS = 257;

/** Waits until `holds`, which may be asynchronous, returns a truthy value. */
export async function until(what, holds) {
  const deadline = Date.now() + HANG;
  while (!(await holds())) {
    assert.ok(Date.now() < deadline, `it did not happen: ${what}`);
    await sleep(5);
  }
}

/** A directory that is removed after the test. */
export function directory(t) {
  const dir = mkdtempSync(join(tmpdir(), "quorumlite-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  return dir;
}

/** A standalone node that is closed with the test. */
export async function standalone(t, options = {}) {
  let node;
  // Close first: Windows cannot remove a directory that is in use.
  t.after(() => node?.close());
  node = await open(join(directory(t), "n"), { timeoutMs: 30_000, ...options });
  return node;
}

let candidate = process.pid * 61;

/** Unused loopback addresses. The tests of each language have their own range (docs/testing.md, "Ports"). */
export async function freeAddresses(count) {
  const addresses = [];
  while (addresses.length < count) {
    const port = 29_000 + (candidate++ % 1_000);
    const server = createServer();
    const free = await new Promise((resolve) => {
      server.once("error", () => resolve(false));
      server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
    });
    if (free) addresses.push(`127.0.0.1:${port}`);
  }
  return addresses;
}

/** Three nodes in this process by their IDs; closed with the test. */
export async function cluster(t, options = {}) {
  const started = await TestCluster.start({ timeoutMs: 30_000, ...options });
  t.after(() => started.close());
  return new Map(started.nodes.map((node, i) => [`n${i + 1}`, node]));
}

/** Runs a program of Node.js; resolves to its status, signal and output. */
export function program(
  source,
  args = [],
  { cwd = PACKAGE, type = "module", timeout = HANG } = {},
) {
  return run(process.execPath, [`--input-type=${type}`, "-e", source, "--", ...args], {
    cwd,
    timeout,
  });
}

/** Runs a command; resolves to its status, signal and output. */
export function run(command, args, { cwd = PACKAGE, timeout = HANG, env = process.env } = {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { cwd, env, timeout, stdio: ["ignore", "pipe", "pipe"] });
    let stdout = "";
    let stderr = "";
    child.stdout.on("data", (d) => (stdout += d));
    child.stderr.on("data", (d) => (stderr += d));
    child.on("error", reject);
    child.on("close", (status, signal) => resolve({ status, signal, stdout, stderr }));
  });
}

/** Options for a test that `make node-test` leaves to `make node-test-release`. */
export const SLOW = { skip: Boolean(process.env.QUORUMLITE_SKIP_SLOW) && "slow" };

/** The reason for a skip, if something is `missing`. `make test` lists it, and fails in CI. */
export function needs(missing) {
  const log = process.env.QUORUMLITE_SKIP_LOG;
  if (log) appendFileSync(log, `NOT TESTED: the Node.js tests that need ${missing}\n`);
  return `needs ${missing}`;
}
