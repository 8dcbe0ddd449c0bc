// Libraries that never retry, on `quorumlite/compat` in a cluster: see concurrency-scenario.mjs.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { HERE, installShim, mocha, project, write } from "./support.mjs";

/** MikroORM opens the database itself, so the shim adds the options of the worker's node. */
const SHIM = `
const { workerData } = require("node:worker_threads");
module.exports = class extends require("quorumlite/compat") {
  constructor(dir, options) {
    super(dir, { ...options, node: workerData.node });
  }
};
`;

export default function () {
  const dir = project("concurrency", {
    "@mikro-orm/core": "6.6.17",
    "@mikro-orm/better-sqlite": "6.6.17",
    kysely: "0.28",
    "rate-limiter-flexible": "11",
    mocha: "11",
  });
  installShim(dir);
  write(join(dir, "node_modules", "better-sqlite3", "index.js"), SHIM);
  copyFileSync(join(HERE, "concurrency-scenario.mjs"), join(dir, "scenario.mjs"));
  copyFileSync(join(HERE, "..", "test", "support.mjs"), join(dir, "support.mjs"));
  return mocha(dir, ["scenario.mjs"]);
}
