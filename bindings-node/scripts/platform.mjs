// Platform names and paths shared by the scripts.

import { existsSync } from "node:fs";
import { dirname, join } from "node:path";

/** The folder of the package. */
export const PACKAGE = dirname(import.meta.dirname);

/** The TypeScript compiler, which is a development dependency. */
export const TSC = join(PACKAGE, "node_modules", "@typescript", "native", "bin", "tsc");

/** Whether this is a clone of the repository, not an unpacked package. */
export const IS_CHECKOUT = existsSync(join(PACKAGE, "src", "lib.rs"));

/** The platform as the prebuilt packages spell it, like `platform()` in ts/native.ts. */
export function platform() {
  const parts = [process.platform, process.arch];
  if (process.platform === "linux") {
    parts.push(
      process.report.getReport().header.glibcVersionRuntime === undefined ? "musl" : "gnu",
    );
  }
  return parts.join("-");
}

/** Where this package keeps the native library that it built. */
export function nativePath() {
  return join(PACKAGE, "native", `quorumlite.${platform()}.node`);
}

/** The path of the SQLite extension that lies beside the addon `library`, and its name in a package. */
export function extensionOf(library, system = process.platform) {
  const name = `quorumlite.${{ win32: "dll", darwin: "dylib" }[system] ?? "so"}`;
  // The first is the name that cargo gives it on Unix.
  const path = [`lib${name}`, name].map((it) => join(dirname(library), it)).find(existsSync);
  if (!path) throw new Error(`there is no ${name} beside ${library}: build quorumlite-extension`);
  return [path, name];
}
