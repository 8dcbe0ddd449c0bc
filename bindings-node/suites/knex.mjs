// Knex's integration tests with DB=better-sqlite3, on `quorumlite/compat`.

import { join } from "node:path";
import { link, mocha, project, testFiles, installShim, write } from "./support.mjs";

const VERSION = "3.3.0";

export default function () {
  const dir = project("knex", {
    knex: VERSION,
    chai: "4",
    "chai-as-promised": "7",
    "chai-subset-in-order": "3",
    "cli-testlab": "3",
    mocha: "10",
    rimraf: "5",
    semver: "7",
    sinon: "15",
    "sinon-chai": "3",
    "source-map-support": "0.5",
    tedious: "18",
  });
  installShim(dir);
  // Some files make a client for it as they are loaded, whichever database is tested.
  write(join(dir, "node_modules", "sqlite3", "index.js"), "");
  testFiles("knex", VERSION, ["test"], dir);
  // The tests load the library by relative paths.
  for (const part of ["lib", "bin", "knex.js", "knex.mjs"]) {
    link(join(dir, "node_modules", "knex", part), join(dir, part));
  }
  const env = { DB: "better-sqlite3", KNEX_TEST_TIMEOUT: "120000" };
  return mocha(dir, ["--config", "test/mocha-integration-config-test.js"], env);
}
