// Packs what is published: a package for each platform, with its libraries, and the main one, which has those as
// optionalDependencies and runs no script when it is installed.
//   node scripts/release.mjs --out DIR [--licenses FILE] linux-x64-gnu=LIBRARY darwin-arm64=LIBRARY ...
//
// The repository's own manifest does not name them: its install script builds the library of the clone.

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { PACKAGE, TSC, extensionOf } from "./platform.mjs";
import { stageRust } from "./stage.mjs";

const { values: options, positionals } = parseArgs({
  options: { out: { type: "string" }, licenses: { type: "string" } },
  allowPositionals: true,
});
if (options.out === undefined) throw new Error("say where the packages are to be: --out DIR");
const main = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
const { version, license, engines } = main;
// npm accepts the provenance of a package only from the repository that its manifest names.
const home = process.env.QUORUMLITE_URL;
const origin = home ? { repository: { type: "git", url: `git+${home}.git` } } : {};

/** Packs a folder with this manifest, the licences, and the files that `fill` adds. */
function pack(manifest, fill) {
  const dir = mkdtempSync(join(tmpdir(), "quorumlite-"));
  try {
    const text = JSON.stringify({ ...manifest, ...origin }, null, 2);
    writeFileSync(join(dir, "package.json"), `${text}\n`);
    for (const name of ["LICENSE-MIT", "LICENSE-APACHE"]) {
      cpSync(join(dirname(PACKAGE), name), join(dir, name));
    }
    fill(dir);
    const args = ["pack", "--silent", "--pack-destination", resolve(options.out)];
    execFileSync("npm", args, { cwd: dir, stdio: "inherit" });
  } finally {
    rmSync(dir, { recursive: true });
  }
}

mkdirSync(options.out, { recursive: true });
const optionalDependencies = {};
for (const pair of positionals) {
  const [, platform, library] = /^([^=]+)=(.+)$/.exec(pair);
  const [os, cpu, libc] = platform.split("-");
  const name = `@quorumlite/${platform}`;
  const file = `quorumlite.${platform}.node`;
  const description = `The native library of quorumlite for ${platform}`;
  const fits = { os: [os], cpu: [cpu], libc: libc && [libc === "gnu" ? "glibc" : libc] };
  // Scoped packages are private by default.
  const rest = { main: file, publishConfig: { access: "public" } };
  pack({ name, version, description, license, engines, ...fits, ...rest }, (dir) => {
    cpSync(library, join(dir, file));
    const [extension, extensionName] = extensionOf(library, os);
    cpSync(extension, join(dir, extensionName));
    if (options.licenses) cpSync(options.licenses, join(dir, "THIRD-PARTY-LICENSES"));
  });
  optionalDependencies[name] = version;
}

const unset = { private: undefined, scripts: undefined, devDependencies: undefined };
pack({ ...main, ...unset, files: undefined, optionalDependencies }, (dir) => {
  const project = ["--project", join(PACKAGE, "tsconfig.json"), "--outDir", join(dir, "dist")];
  execFileSync(process.execPath, [TSC, ...project], { stdio: "inherit" });
  for (const name of ["README.md", "scripts/native.mjs", "scripts/platform.mjs"]) {
    cpSync(join(PACKAGE, name), join(dir, name));
  }
  stageRust(join(dir, "rust"));
});
