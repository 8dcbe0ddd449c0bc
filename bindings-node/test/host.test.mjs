// Signals and thread limits of the host process.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { constants } from "node:os";
import { open } from "quorumlite";
import { PACKAGE, directory, needs } from "./support.mjs";

const linux = process.platform === "linux";

test(
  "application signals never reach library threads",
  { skip: !linux && "the system does not tell what a thread blocks" },
  async (t) => {
    const node = await open(join(directory(t), "n"));
    t.after(() => node.close());
    await node.execute("CREATE TABLE t(a)");
    await node.contentHash();
    const field = (status, name) => status.match(new RegExp(`^${name}:\\s*(.*)$`, "m"))[1];
    const statusOf = (id) => {
      try {
        return [readFileSync(`/proc/self/task/${id}/status`, "utf8")];
      } catch (e) {
        // It has ended meanwhile.
        if (e.code === "ENOENT" || e.code === "ESRCH") return [];
        throw e;
      }
    };
    const ours = readdirSync("/proc/self/task")
      .flatMap(statusOf)
      .filter((status) => field(status, "Name").startsWith("quorumlite"));
    assert.ok(ours.length >= 6, `${ours.length}`);
    for (const status of ours) {
      const blocked = BigInt(`0x${field(status, "SigBlk")}`);
      for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1", "SIGCHLD"]) {
        const bit = 1n << BigInt(constants.signals[signal] - 1);
        assert.ok(blocked & bit, `${field(status, "Name")} may get ${signal}`);
      }
    }
  },
);

// The system does not count root's threads. Files stay readable.
const OTHER = ["--reuid", "54322", "--clear-groups"];
const READING = ["--inh-caps", "+dac_override", "--ambient-caps", "+dac_override"];
const mayBeOther = linux && spawnSync("setpriv", [...OTHER, ...READING, "true"]).status === 0;

test(
  "thread creation failure",
  { skip: linux ? !mayBeOther && needs("root and setpriv") : "needs Linux" },
  async (t) => {
    const source = `
      import { once } from "node:events";
      import { readdirSync } from "node:fs";
      import { open } from "quorumlite";
      const dir = process.argv[1];
      const allow = async (more) => {
        process.send(readdirSync("/proc/self/task").length + more);
        await once(process, "message");
      };
      let refused = 0;
      for (;;) {
        await allow(refused);
        try {
          await (await open(dir)).close();
          break;
        } catch (e) {
          if (e.code !== "OUT_OF_RESOURCES") throw e;
        }
        refused++;
      }
      await allow(1000);
      const node = await open(dir);
      await node.execute("CREATE TABLE t(a)");
      await allow(0);
      await node.execute("INSERT INTO t VALUES (1)");
      const rows = await node.query("SELECT a FROM t", null, { consistency: "linearizable" });
      await node.contentHash();
      await node.close();
      console.log(refused, rows.length);
      process.disconnect();`;
    const child = spawn(
      "setpriv",
      [
        ...OTHER,
        ...READING,
        process.execPath,
        "--input-type=module",
        "-e",
        source,
        "--",
        directory(t),
      ],
      { cwd: PACKAGE, timeout: 60_000, stdio: ["ignore", "pipe", "inherit", "ipc"] },
    );
    let output = "";
    child.stdout.on("data", (data) => (output += data));
    child.on("message", (threads) => {
      const limit = ["prlimit", "--pid", `${child.pid}`, `--nproc=${threads}:10000`];
      if (spawnSync("setpriv", [...OTHER, ...limit]).status === 0) child.send("done");
      else child.kill();
    });
    assert.deepEqual(await once(child, "close"), [0, null]);
    assert.match(output, /^([6-9]|1\d) 1\n$/);
  },
);
