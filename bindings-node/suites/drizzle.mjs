// Drizzle's tests of its driver for better-sqlite3, on `quorumlite/compat`.

import { join } from "node:path";
import { project, report, sources, standIn, write } from "./support.mjs";

const VERSION = "0.45.2";
const TESTS = "integration-tests/tests";

export default function () {
  const dir = project(
    "drizzle",
    { "drizzle-orm": VERSION, vitest: "3", vite: "6" },
    { type: "module" },
  );
  standIn(dir);
  const files = [
    "common.ts",
    "utils.ts",
    "sqlite/sqlite-common.ts",
    "sqlite/better-sqlite.test.ts",
  ];
  const paths = [...files.map((file) => `${TESTS}/${file}`), "integration-tests/drizzle2/sqlite"];
  sources("drizzle-team/drizzle-orm", VERSION, paths, dir);
  const root = join(dir, "integration-tests");
  const test = { testTimeout: 120_000, hookTimeout: 120_000 };
  const config = { resolve: { alias: { "~": join(dir, TESTS) } }, test };
  write(join(root, "vitest.config.js"), `export default ${JSON.stringify(config)};\n`);
  const vitest = ["../node_modules/vitest/vitest.mjs", "run"];
  const { testResults } = report(root, [...vitest, "--reporter=json", "--outputFile=report.json"]);
  return testResults
    .flatMap((file) => file.assertionResults)
    .filter(({ status }) => status === "passed" || status === "failed")
    .map((result) => ({ title: result.fullName.trim(), error: result.failureMessages[0] }));
}
