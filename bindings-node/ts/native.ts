/** Finds and loads the native addon: from this package's own build, or a prebuilt package. */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { isMainThread } from "node:worker_threads";
import type { Native } from "./generated/native.js";

export type * from "./generated/native.js";
export type * from "./native-types.js";

/** The platform as the prebuilt packages spell it: `linux-x64-gnu`, `darwin-arm64`. */
function platform(): string {
  const parts: string[] = [process.platform, process.arch];
  if (process.platform === "linux") {
    // A report would ask the DNS for the name of each open socket, which may take seconds.
    const reports = process.report as typeof process.report & { excludeNetwork: boolean };
    const { excludeNetwork } = reports;
    reports.excludeNetwork = true;
    const report = reports.getReport() as { header: { glibcVersionRuntime?: string } };
    reports.excludeNetwork = excludeNetwork;
    parts.push(report.header.glibcVersionRuntime === undefined ? "musl" : "gnu");
  }
  return parts.join("-");
}

/** Whether a bundler has moved this code away from the native library. */
function isBundled(): boolean {
  if (typeof __filename !== "string") return true;
  // Some bundlers substitute the original file name under a nonexistent root.
  return !__filename.endsWith(join("dist", "native.js")) || !existsSync(__filename);
}

/**
 * The library from the package of a platform, if there is such a package. Each name is written out for
 * the tools that trace which files a server needs (Next.js, Nitro, Vercel).
 */
function prebuilt(platform: string): Native | undefined {
  if (platform === "linux-x64-gnu") return require("@quorumlite/linux-x64-gnu");
  if (platform === "linux-x64-musl") return require("@quorumlite/linux-x64-musl");
  if (platform === "linux-arm64-gnu") return require("@quorumlite/linux-arm64-gnu");
  if (platform === "linux-arm64-musl") return require("@quorumlite/linux-arm64-musl");
  if (platform === "darwin-arm64") return require("@quorumlite/darwin-arm64");
  if (platform === "darwin-x64") return require("@quorumlite/darwin-x64");
  if (platform === "win32-x64") return require("@quorumlite/win32-x64");
  return undefined;
}

/** A library of another version has other calls. */
function checkVersion(platform: string): void {
  const version = (of: string) => createRequire(__filename)(`${of}/package.json`).version as string;
  const [ours, theirs] = [version(".."), version(`@quorumlite/${platform}`)];
  if (ours === theirs) return;
  throw new Error(
    `quorumlite ${ours} does not match @quorumlite/${platform} ${theirs}: install the same version of both`,
  );
}

function load(): [library: Native, path: string] {
  if (isBundled()) {
    throw new Error(
      "quorumlite has a native library and cannot be bundled: leave it out of the bundle (esbuild: " +
        '--external:quorumlite; Next.js: serverExternalPackages: ["quorumlite"]; webpack: externals; ' +
        "Vite: ssr.external)",
    );
  }
  const name = platform();
  const own = join(__dirname, "..", "native", `quorumlite.${name}.node`);
  if (existsSync(own)) return [createRequire(__filename)(own), own];
  let library: Native | undefined;
  let cause: unknown;
  try {
    library = prebuilt(name);
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw e;
    cause = e;
  }
  if (library !== undefined) {
    checkVersion(name);
    return [library, createRequire(__filename).resolve(`@quorumlite/${name}`)];
  }
  const builder = JSON.stringify(join(__dirname, "..", "scripts", "native.mjs"));
  throw new Error(
    `quorumlite has no native library for ${name}. If node_modules was made on another platform ` +
      "or with --omit=optional, reinstall it here. Where no prebuilt library exists, install Rust " +
      `(https://rustup.rs) and a C compiler, then run: node ${builder}`,
    { cause },
  );
}

export const [native, libraryPath] = load();

// Close the environment's nodes on exit. In a terminated worker no JavaScript runs, so the native
// addon closes them.
process.on("exit", () => native.shutdown(isMainThread));
