import assert from "node:assert/strict";
import { readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { TSC } from "../scripts/platform.mjs";
import { PACKAGE, run } from "./support.mjs";

/** A module with one function for each `@example` in the documentation comments. */
function examples() {
  const functions = readdirSync(join(PACKAGE, "ts"))
    .filter((name) => name.endsWith(".ts"))
    .map((name) => readFileSync(join(PACKAGE, "ts", name), "utf8").replace(/^ *\*/gm, ""))
    .flatMap((source) => [...source.matchAll(/@example\s+```ts(.*?)```/gs)])
    .map(([, code]) => `async (node: Node) => {${code}};`);
  assert.notEqual(functions.length, 0);
  return ['import { type Node, open } from "quorumlite";', ...functions].join("\n");
}

test("tsc --strict accepts valid code and the examples, and rejects invalid code", async (t) => {
  const generated = join(PACKAGE, "test", "types", "examples.mts");
  writeFileSync(generated, examples());
  t.after(() => rmSync(generated));
  const project = join(PACKAGE, "test", "tsconfig.json");
  const { status, stdout } = await run(process.execPath, [TSC, "--project", project, "--pretty"]);
  assert.equal(status, 0, stdout);
});
