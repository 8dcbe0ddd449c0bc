/**
 * `node --import quorumlite/register`: makes better-sqlite3, node:sqlite and sqlite3 use Quorumlite
 * for the files in `QUORUMLITE_DATABASES`, also in child processes. Other files stay plain SQLite.
 * See docs/existing-applications.md.
 */

import { basename, delimiter } from "node:path";
import { isMainThread } from "node:worker_threads";
import { RedirectedFile, redirectedFiles } from "../blocking/redirected.js";
import { native } from "../native.js";
import { unwrap } from "../outcome.js";
import { patchDrivers } from "./drivers.js";
import { loadVfs } from "./pages.js";

/** These only start the application, whose reads are faster if it owns the node. */
const LAUNCHER = /^(npm|npx|pnpm|pnpx|yarn|corepack)(-cli)?(\.[cm]?js)?$/;

function register(): void {
  if (isMainThread) {
    Object.assign(process.env, unwrap(native.redirectInstall()));
    process.env.QUORUMLITE_NODE_PACKAGE = __dirname;
    process.on("exit", () => native.redirectFinish());
  }
  const paths = (process.env.QUORUMLITE_DATABASES ?? "").split(delimiter).filter(Boolean);
  const startsMembers = isMainThread && !LAUNCHER.test(basename(process.argv[1] ?? ""));
  for (const [position, path] of paths.entries()) {
    const file = new RedirectedFile(native.redirectResolve(path), position);
    redirectedFiles.set(file.path, file);
    // The cluster needs this member's vote even if the application is idle.
    if (startsMembers && native.redirectMustStart(file.path, position)) unwrap(file.start());
  }
  patchDrivers();
}

// Another copy of this package may have run already.
const REGISTERED = Symbol.for("quorumlite.register");
if (!(REGISTERED in globalThis)) {
  if (process.env.QUORUMLITE_PAGES) loadVfs();
  else register();
  Object.defineProperty(globalThis, REGISTERED, { value: true });
}
