// Drizzle's tests of its driver for better-sqlite3, on `quorumlite/compat`.

import { join } from "node:path";
import { project, testFiles, standIn, vitest } from "./support.mjs";

const VERSION = "0.45.2";
const TESTS = "integration-tests/tests";

/** The folder `integration-tests`, with these files of `tests/sqlite` and those that all need. */
export function prepared(...names) {
  const packages = {
    "drizzle-orm": VERSION,
    vitest: "3",
    vite: "6",
    "async-retry": "1",
    keyv: "5",
  };
  const dir = project("drizzle", packages, { type: "module" });
  standIn(dir);
  const files = [
    "common.ts",
    "utils.ts",
    ...["sqlite-common.ts", ...names].map((n) => `sqlite/${n}`),
  ];
  const paths = [...files.map((file) => `${TESTS}/${file}`), "integration-tests/drizzle2/sqlite"];
  testFiles("drizzle-team/drizzle-orm", VERSION, paths, dir);
  return join(dir, "integration-tests");
}

export default function () {
  const root = prepared("better-sqlite.test.ts");
  return vitest(root, ["tests/sqlite/better-sqlite.test.ts"], { "~": join(root, "tests") });
}
