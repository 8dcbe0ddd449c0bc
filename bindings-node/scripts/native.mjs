// Builds the native library and the SQLite extension with cargo, and puts them where ts/native.ts and ts/cli.ts look
// for them. On a platform without prebuilt ones, ts/native.ts tells users to call this.
//   node scripts/native.mjs [--debug | --library ALREADY_BUILT]

import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { IS_CHECKOUT, PACKAGE, extensionOf, nativePath } from "./platform.mjs";

function copy(library, to) {
  mkdirSync(dirname(to), { recursive: true });
  // Not in place: a process may have the old one loaded.
  const partial = `${to}.${process.pid}.partial`;
  copyFileSync(library, partial);
  renameSync(partial, to);
}

function install(library) {
  const [extension, name] = extensionOf(library);
  // The library comes last, because the install script takes it as the sign of a finished build.
  copy(extension, join(dirname(nativePath()), name));
  copy(library, nativePath());
}

/** Builds the crate, and returns the path of its shared library. */
function build(workspace, crate, debug) {
  const args = ["build", "--package", crate, "--message-format=json-render-diagnostics"];
  if (!debug) args.push("--release");
  if (IS_CHECKOUT) args.push("--locked");
  const cargo = spawnSync("cargo", args, {
    cwd: workspace,
    stdio: ["ignore", "pipe", "inherit"],
    maxBuffer: 1 << 28,
    encoding: "utf8",
  });
  if (cargo.error?.code === "ENOENT") {
    throw new Error(
      "cargo was not found. There is no prebuilt library for this platform: install Rust " +
        "(https://rustup.rs) and a C compiler, then try again",
    );
  }
  if (cargo.error) throw cargo.error;
  if (cargo.status !== 0) throw new Error(`cargo build failed (status ${cargo.status})`);
  const library = cargo.stdout
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line))
    .filter((m) => m.reason === "compiler-artifact" && m.target.kind.includes("cdylib"))
    .flatMap((m) => m.filenames)
    .findLast((name) => /\.(so|dylib|dll)$/.test(name));
  if (library === undefined) throw new Error("cargo built no library");
  return library;
}

/** Builds; throws with advice where that fails. */
export function buildNative({ debug = false } = {}) {
  const workspace = IS_CHECKOUT ? dirname(PACKAGE) : join(PACKAGE, "rust");
  // One command would give the extension the features of the whole core.
  build(workspace, "quorumlite-extension", debug);
  install(build(workspace, "quorumlite-node", debug));
  // An installed package is never rebuilt, so delete its large build directory.
  if (!IS_CHECKOUT) rmSync(join(workspace, "target"), { recursive: true, force: true });
}

if (import.meta.main) {
  try {
    const [option, library] = process.argv.slice(2);
    if (option === "--library") install(library);
    else buildNative({ debug: option === "--debug" });
  } catch (e) {
    console.error(`quorumlite: ${e.message}`);
    process.exitCode = 1;
  }
}
