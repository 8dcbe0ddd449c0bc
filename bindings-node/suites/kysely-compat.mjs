// Kysely's tests with DIALECTS=sqlite: their SqliteDialect on `quorumlite/compat`.

import { readFileSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { link, mocha, project, sources, standIn, write } from "./support.mjs";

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
  sources("kysely-org/kysely", `v${VERSION}`, ["test/node/src"], dir);
  link(join(dir, "node_modules", "kysely", "dist"), join(dir, "dist"));
  const { transformSync } = createRequire(join(dir, "package.json"))("esbuild");
  const [from, to] = ["src", "dist"].map((folder) => join(dir, "test", "node", folder));
  for (const name of readdirSync(from, { recursive: true }).filter((n) => n.endsWith(".ts"))) {
    const source = adapted(name, readFileSync(join(from, name), "utf8"));
    const { code } = transformSync(source, { loader: "ts", target: "es2022" });
    write(join(to, name.replace(/ts$/, "js")), code);
  }
  return mocha(dir, ["test/node/dist/**/*.test.js"], { DIALECTS: "sqlite" });
}
