// TypeORM's tests with its driver for better-sqlite3, on `quorumlite/compat`. Those that are for other databases only have
// nothing to do then, and count as passed.

import { execFileSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { link, mocha, project, sources, standIn, write } from "./support.mjs";

const VERSION = "1.1.0";

const compilerOptions = {
  target: "es2022",
  module: "commonjs",
  esModuleInterop: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  strictNullChecks: true,
  useDefineForClassFields: false,
  resolveJsonModule: true,
  noCheck: true,
  rootDir: ".",
  outDir: "build/compiled",
};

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
  standIn(dir);
  sources("typeorm/typeorm", VERSION, ["test", "extra"], dir);
  // The package in the place of the sources that it was compiled from.
  const compiled = join(dir, "build", "compiled");
  const library = join(dir, "node_modules", "typeorm");
  link(library, join(dir, "src"));
  if (!existsSync(join(compiled, "src"))) {
    write(join(dir, "tsconfig.json"), JSON.stringify({ compilerOptions, include: ["test"] }));
    execFileSync(process.execPath, ["node_modules/typescript/lib/tsc.js"], {
      cwd: dir,
      stdio: "inherit",
    });
    link(library, join(compiled, "src"));
  }
  rmSync(join(dir, "temp"), { recursive: true, force: true });
  const databases = [{ name: "better-sqlite3", type: "better-sqlite3", database: ":memory:" }];
  write(join(dir, "ormconfig.json"), JSON.stringify(databases));
  const tests = "build/compiled/test";
  return mocha(dir, [
    ...["--file", `${tests}/utils/test-setup.js`],
    // It needs Docker.
    ...["--ignore", "**/redis-cache-integration.test.js"],
    // It installs a new project, with the real better-sqlite3, and removes the manifest of the library.
    ...["--ignore", "**/issue-8975.test.js"],
    ...["functional", "github-issues", "other-issues"].map(
      (part) => `${tests}/${part}/**/*.test.js`,
    ),
  ]);
}
