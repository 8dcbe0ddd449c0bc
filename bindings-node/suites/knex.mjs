// Knex's integration tests with DB=better-sqlite3, on `quorumlite/compat`.

import { join } from "node:path";
import { mocha, project, sources, standIn, write } from "./support.mjs";

const VERSION = "3.3.0";

export default function () {
  const dir = project("knex", {
    // For what it depends on: its tests load it from their repository.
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
  standIn(dir);
  // Some files make a client for it as they are loaded, whichever database is tested.
  write(join(dir, "node_modules", "sqlite3", "index.js"), "");
  sources("knex/knex", VERSION, ["test", "lib", "bin", "knex.js", "knex.mjs"], dir);
  const env = { DB: "better-sqlite3", KNEX_TEST_TIMEOUT: "120000" };
  return mocha(dir, ["--config", "test/mocha-integration-config-test.js"], env);
}
