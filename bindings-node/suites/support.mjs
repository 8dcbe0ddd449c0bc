// Shared by the suites: their test files, their packages, and mocha.

import { execFileSync, spawnSync } from "node:child_process";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { cpSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";

export const HERE = import.meta.dirname;
export const ROOT = process.env.SUITE_DIR ?? join(tmpdir(), "quorumlite-node-suites");

export function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/** A folder in which these packages are installed, without their scripts, and this one as `quorumlite`. */
export function project(name, dependencies, manifest = {}) {
  const dir = join(ROOT, name);
  const text = JSON.stringify({ private: true, ...manifest, dependencies });
  const stamp = join(dir, "node_modules", ".installed");
  if (!existsSync(stamp) || readFileSync(stamp, "utf8") !== text) {
    write(join(dir, "package.json"), text);
    const flags = ["--ignore-scripts", "--legacy-peer-deps", "--no-audit", "--no-fund"];
    execFileSync("npm", ["install", "--loglevel=error", ...flags], { cwd: dir, stdio: "inherit" });
    write(stamp, text);
  }
  // A copy, which finds the libraries of that project and not those beside this folder.
  const [from, to] = [dirname(HERE), join(dir, "node_modules", "quorumlite")];
  rmSync(to, { force: true, recursive: true });
  for (const part of ["package.json", "dist"]) {
    cpSync(join(from, part), join(to, part), { recursive: true });
  }
  link(join(from, "native"), join(to, "native"));
  return dir;
}

export function link(target, path) {
  rmSync(path, { force: true, recursive: true });
  symlinkSync(target, path);
}

/** Copies `paths` into `dir` from the user's directory of ready-to-run JavaScript tests. */
export function testFiles(name, version, paths, dir) {
  const variable = `SUITE_TESTS_${name.toUpperCase().replaceAll("-", "_")}`;
  const source = process.env[variable];
  if (!source || !paths.every((path) => existsSync(join(source, path)))) {
    const needed = `the tests of ${name} ${version} as JavaScript: ${paths.join(", ")}`;
    throw new Error(`set ${variable} to a directory with ${needed}`);
  }
  if (resolve(source) === resolve(dir)) throw new Error(`${variable} must be outside SUITE_DIR`);
  for (const path of paths) {
    rmSync(join(dir, path), { recursive: true, force: true });
    cpSync(join(source, path), join(dir, path), { recursive: true });
  }
}

/** Runs a program with this Node.js, which writes the report `report.json`; what it prints goes into `output.txt`. */
export function report(dir, args, env = {}) {
  const [path, output] = [join(dir, "report.json"), join(dir, "output.txt")];
  rmSync(path, { force: true });
  const file = openSync(output, "w");
  const stdio = ["ignore", file, file];
  spawnSync(process.execPath, args, { cwd: dir, env: { ...process.env, ...env }, stdio });
  closeSync(file);
  if (!existsSync(path)) throw new Error(`the suite has ended without a report: see ${output}`);
  return JSON.parse(readFileSync(path, "utf8"));
}

const oneLine = (text) => text.replace(/\s+/g, " ").trim();

/** Runs mocha; a hook that fails counts as a test, and those that it kept from running do not. */
export function mocha(dir, args, env) {
  const reporter = ["--reporter", "json", "--reporter-option", "output=report.json"];
  const program = ["node_modules/mocha/bin/mocha.js", "--exit", "--timeout", "120000"];
  const { passes, failures } = report(dir, [...program, ...reporter, ...args], env);
  const title = (test) => oneLine(test.fullTitle);
  return [
    ...passes.map((test) => ({ title: title(test) })),
    ...failures.map((test) => ({ title: title(test), error: String(test.err.message) })),
  ];
}

/** Runs these files with vitest. `alias` redirects imports. */
export function vitest(dir, files, alias = {}, env = {}) {
  const config = { resolve: { alias }, test: { testTimeout: 120_000, hookTimeout: 120_000 } };
  write(join(dir, "vitest.config.js"), `export default ${JSON.stringify(config)};\n`);
  const manifest = createRequire(join(dir, "index.js")).resolve("vitest/package.json");
  const program = [
    join(dirname(manifest), "vitest.mjs"),
    "run",
    "--reporter=json",
    "--outputFile=report.json",
  ];
  return report(dir, [...program, ...files], env).testResults.flatMap((file) => {
    const ran = file.assertionResults.filter(
      ({ status }) => status === "passed" || status === "failed",
    );
    if (ran.length === 0)
      return [{ title: file.name, error: file.message || "none of its tests ran" }];
    return ran.map((result) => ({
      title: result.fullName.trim(),
      error: result.failureMessages[0],
    }));
  });
}
