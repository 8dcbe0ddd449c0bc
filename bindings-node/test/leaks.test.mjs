import assert from "node:assert/strict";
import { test } from "node:test";
import { SLOW, run } from "./support.mjs";

const options = process.platform === "linux" ? SLOW : { skip: "reads /proc" };

test("memory and file descriptors do not leak", options, async () => {
  const args = ["--expose-gc", "test/leaks.mjs", "300", "20000"];
  const result = await run(process.execPath, args, { timeout: 300_000 });
  assert.equal(result.status, 0, result.stdout + result.stderr);
});
