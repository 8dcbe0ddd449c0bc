// Puts the Rust sources into rust/ as a workspace of their own, so that the packed tarball can be
// built where no prebuilt library is there. npm runs it before packing, and with --remove after.

import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { PACKAGE } from "./platform.mjs";

const ROOT = dirname(PACKAGE);

/** Copies the sources into the folder `stage`. */
export function stageRust(stage) {
  mkdirSync(join(stage, "bindings-node"), { recursive: true });
  const manifest = readFileSync(join(ROOT, "Cargo.toml"), "utf8");
  const members = 'members = ["bindings-node", "core", "core/tool/cli", "core/tool/extension"]';
  const staged = manifest.replace(/^members = \[[^\]]*\]$/m, members);
  if (!staged.includes(members)) throw new Error("Cargo.toml has no line with members = [...]");
  writeFileSync(join(stage, "Cargo.toml"), staged);
  // Cargo prunes the lock file and keeps the versions.
  cpSync(join(ROOT, "Cargo.lock"), join(stage, "Cargo.lock"));
  for (const name of [".cargo/config.toml", "LICENSE-MIT", "LICENSE-APACHE"]) {
    cpSync(join(ROOT, name), join(stage, name));
  }
  for (const name of ["Cargo.toml", "build.rs", "src"]) {
    cpSync(join(PACKAGE, name), join(stage, "bindings-node", name), { recursive: true });
  }
  // Cargo reads the manifest of core/sim/disk, although only tests depend on it.
  const unneeded =
    /^core(.tool|.tool.cli|.http)?.tests$|^core.sim.(?!disk)|^core.http.console.(?!dist)/;
  const filter = (path) => !unneeded.test(relative(ROOT, path));
  cpSync(join(ROOT, "core"), join(stage, "core"), { recursive: true, dereference: true, filter });
}

if (import.meta.main) {
  const stage = join(PACKAGE, "rust");
  rmSync(stage, { recursive: true, force: true });
  if (!process.argv.includes("--remove")) stageRust(stage);
}
