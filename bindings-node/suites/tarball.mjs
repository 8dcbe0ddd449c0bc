// Installs the packed tarball in a new project and runs the programs of docs/reference/node.md. It
// uses this checkout's library as a prebuilt package; test/source-install.mjs tests the source
// build.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { nativePath, platform } from "../scripts/platform.mjs";
import { HERE, ROOT, write } from "./support.mjs";

const PACKAGE = dirname(HERE);
const EXAMPLES = join(PACKAGE, "..", "examples");
const cwd = join(ROOT, "tarball");

const npm = (...args) =>
  execFileSync("npm", ["--loglevel=error", ...args], { cwd, encoding: "utf8" });
const node = (args, env) =>
  execFileSync(process.execPath, args, { cwd, env: { ...process.env, ...env }, encoding: "utf8" });

function install() {
  rmSync(cwd, { recursive: true, force: true });
  mkdirSync(cwd, { recursive: true });
  npm("init", "-y");
  node([join(PACKAGE, "scripts", "release.mjs"), "--out", ".", `${platform()}=${nativePath()}`]);
  const tarballs = readdirSync(cwd).filter((name) => name.endsWith(".tgz"));
  const others = ["fastify@5", "kysely@0.29", "drizzle-orm@0.45", "better-sqlite3@13"];
  npm("install", "--no-audit", ...tarballs.map((name) => `./${name}`), ...others);
  const text = readFileSync(join(PACKAGE, "..", "docs/reference/node.md"), "utf8");
  for (const [, name, program] of text.matchAll(/Save this as\s`(.+?)`[^]*?```js.*\n([^]*?)```/g)) {
    write(join(cwd, name), program);
  }
  cpSync(join(EXAMPLES, "node"), join(cwd, "examples"), {
    recursive: true,
    filter: (path) => !["node_modules", "package.json"].includes(basename(path)),
  });
}

const prints = (file, expected) => () => assert.equal(node([file]), expected);

const TESTS = {
  "better-sqlite3": prints("app.mjs", "[ { id: 1, name: 'ann' }, { id: 2, name: 'bob' } ]\n"),
  "node:sqlite": prints("with-sqlite.mjs", "1 visits\n"),
  Kysely: prints("with-kysely.mjs", "[ { id: 1, name: 'ann' } ]\n"),
  Drizzle: prints("with-drizzle.mjs", "[ { id: 1, name: 'ann' }, { id: 2, name: 'bob' } ]\n"),
  "examples/node/hello.mjs": prints(
    "examples/hello.mjs",
    readFileSync(join(EXAMPLES, "hello.expected"), "utf8"),
  ),
  "the queue, and three servers": () =>
    node(["--test", join(EXAMPLES, "node", "examples.test.mjs")], {
      EXAMPLES: join(cwd, "examples"),
    }),
};

export default async function () {
  install();
  const results = [];
  for (const [title, test] of Object.entries(TESTS)) {
    rmSync(join(cwd, "data"), { recursive: true, force: true });
    const error = await Promise.try(test).then(() => undefined, String);
    results.push({ title, error });
  }
  return results;
}
