// Kysely's tests with DIALECTS=sqlite: their SqliteDialect on `quorumlite/compat`.

import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { link, mocha, project, testFiles, standIn, write } from "./support.mjs";

const VERSION = "0.29.5";

const PACKAGES = {
  kysely: VERSION,
  // The other databases are loaded, though none is asked.
  "@electric-sql/pglite": "0.5",
  mysql2: "3",
  pg: "8",
  "pg-cursor": "2",
  tarn: "3",
  tedious: "20",
  chai: "6",
  "chai-as-promised": "8",
  esbuild: "0.28",
  mocha: "11",
  pathe: "2",
  "prototype-pollution-vulnerable-lodash.merge-dont-upgrade": "npm:lodash.merge@4.6.1",
  sinon: "22",
  tsx: "4",
};

/** `adapted` may change the code of each file, which it is given with its name. */
export default function (adapted = (_name, code) => code) {
  const dir = project("kysely", PACKAGES, { type: "module" });
  standIn(dir);
  testFiles("kysely-org/kysely", `v${VERSION}`, ["test/node/src"], dir);
  link(join(dir, "node_modules", "kysely", "dist"), join(dir, "dist"));
  const tests = join(dir, "test", "node", "src");
  for (const name of readdirSync(tests).filter((n) => n.endsWith(".ts"))) {
    write(join(tests, name), adapted(name, readFileSync(join(tests, name), "utf8")));
  }
  return mocha(dir, ["--import=tsx", "test/node/src/**/*.test.ts"], { DIALECTS: "sqlite" });
}
