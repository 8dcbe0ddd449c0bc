// TypeORM's tests with its driver for better-sqlite3, on `quorumlite/compat`. Tests for other databases pass without
// doing anything, so a pass counts only if the test sent SQL.

import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { HERE, link, mocha, oneLine, project, installShim, testFiles, write } from "./support.mjs";

const VERSION = "1.1.0";

export default function () {
  const dir = project("typeorm", {
    typeorm: VERSION,
    chai: "6",
    "chai-as-promised": "8",
    "class-transformer": "0.5",
    mocha: "11",
    mongodb: "7",
    mysql2: "3",
    sinon: "22",
    "sinon-chai": "4",
    "source-map-support": "0.5",
    typescript: "5.9",
  });
  installShim(dir);
  const tests = "build/compiled/test";
  testFiles("typeorm", VERSION, [tests, "test", "extra"], dir);
  // The tests load the library by relative paths.
  for (const path of ["src", "build/compiled/src"])
    link(join(dir, "node_modules", "typeorm"), join(dir, path));
  rmSync(join(dir, "temp"), { recursive: true, force: true });
  const databases = [{ name: "better-sqlite3", type: "better-sqlite3", database: ":memory:" }];
  write(join(dir, "ormconfig.json"), JSON.stringify(databases));
  const results = mocha(dir, [
    ...["--require", join(HERE, "typeorm-hooks.cjs")],
    ...["--file", `${tests}/utils/test-setup.js`],
    // It needs Docker.
    ...["--ignore", "**/redis-cache-integration.test.js"],
    // It installs a new project, with the real better-sqlite3, and removes the manifest of the library.
    ...["--ignore", "**/issue-8975.test.js"],
    ...["functional", "github-issues", "other-issues"].map(
      (part) => `${tests}/${part}/**/*.test.js`,
    ),
  ]);
  const queried = new Set(JSON.parse(readFileSync(join(dir, "queried.json"), "utf8")).map(oneLine));
  return results.map((test) => ({ ...test, applies: "error" in test || queried.has(test.title) }));
}
