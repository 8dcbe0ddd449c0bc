// Drizzle's common, cache and batch tests for SQLite, with `quorumlite/drizzle` in the place of its driver for libSQL.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { prepared } from "./drizzle-compat.mjs";
import { vitest, write } from "./support.mjs";

const FILES = ["libsql.test.js", "libsql-batch.test.js"];
const CLIENT = `
  import { open } from "quorumlite";
  export const createClient = () => open(":memory:", { timeoutMs: 120_000 });
`;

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
