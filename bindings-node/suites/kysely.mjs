// Kysely's tests with DIALECTS=sqlite, with `quorumlite/kysely` in the place of their SqliteDialect.

import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { link, mocha, project, testFiles, write } from "./support.mjs";

const VERSION = "0.29.5";

const PACKAGES = {
  kysely: VERSION,
  // The tests import the other drivers without using them.
  "@electric-sql/pglite": "0.5",
  "better-sqlite3": "13",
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

const IMPORTS = `
  import { QuorumliteError, open } from "quorumlite";
  import { QuorumliteDialect, QuorumliteDriver } from "quorumlite/kysely";
`;
const DIALECT = 'new QuorumliteDialect({ node: () => open(":memory:", { timeoutMs: 120_000 }) })';

/** Patches for the dialect's class names. */
const CHANGES = {
  "test-setup.js": [[/new SqliteDialect\(\{[^]*?\n *\}\)/, DIALECT]],
  "transaction.test.js": [
    ["instanceOf(SqliteError)", "instanceOf(QuorumliteError)"],
    ["sqlite: SqliteDriver", "sqlite: QuorumliteDriver"],
  ],
};

function adapted(name, source) {
  if (!(name in CHANGES)) return source;
  return CHANGES[name].reduce((code, [theirs, ours]) => {
    if (code.replace(theirs, ours) === code) throw new Error(`${name} has no ${theirs}`);
    return code.replace(theirs, ours);
  }, IMPORTS + source);
}

export default function () {
  const dir = project("kysely", PACKAGES, { type: "module" });
  testFiles("kysely", VERSION, ["test/node/dist"], dir);
  link(join(dir, "node_modules", "kysely", "dist"), join(dir, "dist"));
  const tests = join(dir, "test", "node", "dist");
  for (const name of readdirSync(tests).filter((n) => n.endsWith(".js"))) {
    write(join(tests, name), adapted(name, readFileSync(join(tests, name), "utf8")));
  }
  return mocha(dir, ["test/node/dist/**/*.test.js"], { DIALECTS: "sqlite" });
}
