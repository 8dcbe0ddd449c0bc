// Installs the package from source in another project: from a release tarball, and from this folder. This compiles
// the core, so only `make node-test-release` runs it. tools/packaging/pages.py tests the prebuilt packages.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { PACKAGE, directory, run } from "./support.mjs";
import { TSC, nativePath } from "../scripts/platform.mjs";

const MINUTES = 60_000;
const NPM = process.env.npm_execpath ? [process.execPath, process.env.npm_execpath] : ["npm"];

const PROGRAM = `
  const node = await open(process.argv[2]);
  await node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)");
  await node.executeBatch([["INSERT INTO t(name) VALUES (?)", ["ann"]]]);
  console.log(JSON.stringify(await node.query("SELECT * FROM t")));
  const e = await node.execute("INSERT INTO t VALUES (1, 'x')").catch((e) => e);
  console.log(e instanceof QuorumliteError, e.code);
  await node.close();
`;
const PRINTED = '[{"id":1,"name":"ann"}]\ntrue SQLITE_CONSTRAINT_PRIMARYKEY\n';

async function npm(args, cwd) {
  // Drop the outer npm's settings.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_(package|lifecycle|config_local)/.test(name),
    ),
  );
  // Reuse the workspace's compiled dependencies.
  env.CARGO_TARGET_DIR ??= join(dirname(PACKAGE), "target");
  const [command, ...rest] = NPM;
  const result = await run(command, [...rest, ...args, "--no-audit", "--no-fund"], {
    cwd,
    env,
    timeout: 20 * MINUTES,
  });
  assert.equal(result.status, 0, `npm ${args.join(" ")}\n${result.stdout}${result.stderr}`);
  return result.stdout;
}

function project(t) {
  // Use a fixed path, so that each build replaces the previous one in the shared target directory.
  const id = createHash("sha256").update(PACKAGE).digest("hex").slice(0, 8);
  const dir = join(tmpdir(), `quorumlite-project-${id}`);
  const remove = () => rmSync(dir, { recursive: true, force: true });
  remove();
  t.after(remove);
  mkdirSync(dir);
  writeFileSync(join(dir, "package.json"), '{ "name": "project", "private": true }\n');
  writeFileSync(
    join(dir, "a.mjs"),
    `import { QuorumliteError, open } from "quorumlite";${PROGRAM}`,
  );
  writeFileSync(
    join(dir, "b.cjs"),
    `const { QuorumliteError, open } = require("quorumlite"); (async () => {${PROGRAM}})();`,
  );
  // This build need not be optimized. Separate settings keep it from invalidating the workspace's
  // build.
  const ours = [
    "base",
    "log",
    "transport",
    "sqlite",
    "pages",
    "vfs",
    "extension",
    "changes",
    "system",
    "archive",
    "consensus",
    "cluster",
    "http",
    "cli",
    "node",
  ];
  const slow = ["openraft", "quorumlite", ...ours.map((n) => `quorumlite-${n}`)];
  const settings = slow.map((name) => `[profile.release.package.${name}]\nopt-level = 0\n`);
  mkdirSync(join(dir, ".cargo"));
  writeFileSync(join(dir, ".cargo", "config.toml"), settings.join(""));
  return dir;
}

async function works(dir) {
  for (const file of ["a.mjs", "b.cjs"]) {
    const result = await run(process.execPath, [file, join(dir, `data-${file}`)], { cwd: dir });
    assert.deepEqual([result.stderr, result.stdout, result.status], ["", PRINTED, 0], file);
  }
}

test(
  "the package of a release, on a platform without a prebuilt one",
  { timeout: 30 * MINUTES },
  async (t) => {
    const packed = directory(t);
    const release = join(PACKAGE, "scripts", "release.mjs");
    const made = await run(process.execPath, [release, "--out", packed], { timeout: 5 * MINUTES });
    assert.equal(made.status, 0, made.stdout + made.stderr);
    const [tarball] = readdirSync(packed);
    const dir = project(t);
    await npm(["install", join(packed, tarball)], dir);
    const before = await run(process.execPath, ["a.mjs", "data"], { cwd: dir });
    const [, advice] = /^Error: quorumlite has no native library for .* run: (.+)/m.exec(
      before.stderr,
    );
    await npm(["exec", "--call", advice], dir);
    await works(dir);
    const tool = join(dir, "node_modules", ".bin", "quorumlite");
    assert.equal((await run(tool, ["shell", ":memory:", "SELECT 6 * 7"])).stdout, "42\n");
    // This fails without the SQLite extension.
    const ran = await run(tool, ["run", "--database", "app.db", "--", "node", "-v"], { cwd: dir });
    assert.equal(ran.status, 0, ran.stderr);

    // TypeScript of that project, strict, finds the types by both ways of importing.
    writeFileSync(
      join(dir, "c.mts"),
      'import { open, type Rows } from "quorumlite";\n' +
        'const rows: Rows = await (await open("d")).query("SELECT 1");\nrows.columns.join();\n',
    );
    writeFileSync(
      join(dir, "d.cts"),
      'import { open } from "quorumlite";\nopen("d").then((node) => node.close());\n',
    );
    const modules = join(PACKAGE, "node_modules");
    const types = ["--typeRoots", join(modules, "@types"), "--types", "node"];
    const tsc = [TSC, "--strict", "--noEmit", "--module", "nodenext"];
    const args = [...tsc, ...types, "c.mts", "d.cts"];
    const checked = await run(process.execPath, args, { cwd: dir });
    assert.equal(checked.status, 0, checked.stdout);
  },
);

test("the folder", { timeout: 30 * MINUTES }, async (t) => {
  const dir = project(t);
  await npm(["install", PACKAGE], dir);
  assert.ok(readdirSync(dirname(nativePath())).length > 0);
  await works(dir);
});
