// better-sqlite3's own tests on `quorumlite/compat`.

import { rmSync } from "node:fs";
import { join } from "node:path";
import { mocha, project, testFiles, write } from "./support.mjs";

export default function () {
  const dir = project("better-sqlite3", { chai: "4", "fs-extra": "11", mocha: "11" });
  testFiles("better-sqlite3", "13.0.3", ["test"], dir);
  // Tests the file layout of better-sqlite3's package, and loads those files before any test runs.
  rmSync(join(dir, "test", "02.entrypoints.js"));
  // Its one test looks for a file `-wal` beside the path, and leaves a process running where there is none.
  rmSync(join(dir, "test", "41.at-exit.js"));
  write(join(dir, "index.js"), 'module.exports = require("quorumlite/compat");\n');
  return mocha(dir, []);
}
