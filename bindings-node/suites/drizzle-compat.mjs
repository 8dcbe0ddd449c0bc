// Drizzle's tests of its driver for better-sqlite3, on `quorumlite/compat`.

import { join } from "node:path";
import { project, testFiles, installShim, vitest } from "./support.mjs";

const VERSION = "0.45.2";
const TESTS = "integration-tests/tests";

/** Prepares `integration-tests` with the shared files and these files of `tests/sqlite`. */
export function prepared(...names) {
  const packages = {
    "drizzle-orm": VERSION,
    vitest: "3",
    vite: "6",
    "async-retry": "1",
    keyv: "5",
  };
  const dir = project("drizzle", packages, { type: "module" });
  installShim(dir);
  const files = [
    "common.js",
    "utils.js",
    ...["sqlite-common.js", ...names].map((n) => `sqlite/${n}`),
  ];
  const paths = [...files.map((file) => `${TESTS}/${file}`), "integration-tests/drizzle2/sqlite"];
  testFiles("drizzle", VERSION, paths, dir);
  return join(dir, "integration-tests");
}

export default function () {
  const root = prepared("better-sqlite.test.js");
  return vitest(root, ["tests/sqlite/better-sqlite.test.js"], { "~": join(root, "tests") });
}
