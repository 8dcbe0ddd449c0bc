// The install script. Without a prebuilt library, builds one from this package's Rust sources.

import { execFileSync } from "node:child_process";
import { existsSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { buildNative } from "./native.mjs";
import { IS_CHECKOUT, PACKAGE, TSC, nativePath, platform } from "./platform.mjs";

const require = createRequire(import.meta.url);

function hasPrebuilt() {
  try {
    require.resolve(`@quorumlite/${platform()}`);
    return true;
  } catch {
    return false;
  }
}

/** The TypeScript compiler is a development dependency, which npm leaves out of a linked folder. */
function compileTypeScript() {
  if (!existsSync(TSC)) {
    const env = { ...process.env };
    // Drop the outer npm's settings, such as its install prefix.
    for (const name of Object.keys(env)) {
      if (
        /^npm_(config_(local_prefix|prefix|global|workspace.*|omit|include)|package|lifecycle)/.test(
          name,
        )
      ) {
        delete env[name];
      }
    }
    delete env.NODE_ENV;
    const npm = process.env.npm_execpath;
    const command = npm ? [process.execPath, npm] : ["npm"];
    const args = ["ci", "--ignore-scripts", "--no-audit", "--no-fund"];
    execFileSync(command[0], [...command.slice(1), ...args], {
      cwd: PACKAGE,
      env,
      stdio: "inherit",
    });
  }
  const args = [TSC, "--project", join(PACKAGE, "tsconfig.json")];
  execFileSync(process.execPath, args, { stdio: "inherit" });
}

/** npm hides the output of a successful install script, so write to the terminal directly. */
function build() {
  const notice =
    "\nquorumlite: building the native library with cargo, which takes some minutes the first time " +
    "(npm install --foreground-scripts shows how far it is)\n";
  try {
    writeFileSync("/dev/tty", notice, { flag: "r+" });
  } catch {
    process.stderr.write(notice);
  }
  buildNative();
}

try {
  if (IS_CHECKOUT) {
    compileTypeScript();
    if (!hasPrebuilt()) build();
  } else if (!hasPrebuilt() && !existsSync(nativePath())) {
    build();
  }
} catch (e) {
  console.error(`quorumlite: ${e.message}`);
  process.exitCode = 1;
}
