// Drizzle's common, cache and batch tests for SQLite, with `quorumlite/drizzle` in the place of its driver for libSQL.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { project, testFiles, vitest, write } from "./support.mjs";

const VERSION = "0.45.2";
const TESTS = "integration-tests/tests";
const FILES = ["libsql.test.js", "libsql-batch.test.js"];
const CLIENT = `
  import { open } from "quorumlite";
  export const createClient = () => open(":memory:", { timeoutMs: 120_000 });
`;

/** Prepares `integration-tests` with the shared files and these files of `tests/sqlite`. */
function prepared(...names) {
  const packages = {
    "drizzle-orm": VERSION,
    vitest: "3",
    vite: "6",
    "async-retry": "1",
    keyv: "5",
  };
  const dir = project("drizzle", packages, { type: "module" });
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
  const root = prepared("sqlite-common-cache.js", ...FILES);
  const files = FILES.map((name) => join(root, "tests", "sqlite", name));
  for (const file of files) {
    // Also run the tests that libSQL skips.
    const source = readFileSync(file, "utf8").replace(/^skipTests\([^]*?\);/m, "");
    write(file, source.replace(/drizzle-orm\/libsql(\/migrator)?/g, "quorumlite/drizzle"));
  }
  // "join view as subquery" does not wait for its insert, and counts on a driver with one connection.
  const common = join(root, "tests", "sqlite", "sqlite-common.js");
  write(
    common,
    readFileSync(common, "utf8").replace(/^[\t ]+(?=db\.insert\(users\)\.values\(\[)/gm, "await "),
  );
  write(join(root, "client.js"), CLIENT);
  const alias = { "~": join(root, "tests"), "@libsql/client": join(root, "client.js") };
  return vitest(root, files, alias, { LIBSQL_URL: "unused" });
}
