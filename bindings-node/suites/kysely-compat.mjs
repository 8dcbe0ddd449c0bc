// Kysely's tests with DIALECTS=sqlite: their SqliteDialect on `quorumlite/compat`.

import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { link, mocha, project, testFiles, installShim, write } from "./support.mjs";

const VERSION = "0.29.5";

const PACKAGES = {
  kysely: VERSION,
  // The tests import the other drivers without using them.
  "@electric-sql/pglite": "0.5",
  mysql2: "3",
  pg: "8",
  "pg-cursor": "2",
  tarn: "3",
  tedious: "20",
  chai: "6",
  "chai-as-promised": "8",
  mocha: "11",
  pathe: "2",
  "prototype-pollution-vulnerable-lodash.merge-dont-upgrade": "npm:lodash.merge@4.6.1",
  sinon: "22",
};

/** `adapted(name, code)` may patch each test file. */
export default function (adapted = (_name, code) => code) {
  const dir = project("kysely", PACKAGES, { type: "module" });
  installShim(dir);
  testFiles("kysely", VERSION, ["test/node/dist"], dir);
  link(join(dir, "node_modules", "kysely", "dist"), join(dir, "dist"));
  const tests = join(dir, "test", "node", "dist");
  for (const name of readdirSync(tests).filter((n) => n.endsWith(".js"))) {
    write(join(tests, name), adapted(name, readFileSync(join(tests, name), "utf8")));
  }
  return mocha(dir, ["test/node/dist/**/*.test.js"], { DIALECTS: "sqlite" });
}
