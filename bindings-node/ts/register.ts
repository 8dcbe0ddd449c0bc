/**
 * `quorumlite/register`, which `quorumlite run` preloads. It loads the VFS into each SQLite driver,
 * before the application opens a database with it.
 */

import Module, { isBuiltin } from "node:module";
import { native } from "./native.js";
import { loadVfs } from "./node-file.js";
import { unwrap } from "./outcome.js";

/** Calls `visit` for every CommonJS file that is loaded, and for each later one. */
function onPackage(visit: (loaded: Module) => void): void {
  // Both `require` and `import` call this for a CommonJS file, wherever its package is installed.
  const prototype = Module.prototype as Module & { _compile(...args: unknown[]): unknown };
  const compile = prototype._compile;
  prototype._compile = function (...args) {
    const result = compile.apply(this, args);
    visit(this);
    return result;
  };
  for (const loaded of Object.values(require.cache)) if (loaded) visit(loaded);
}

/** The application may not use this module, so this does not warn that it is experimental. */
function requireNodeSqlite(): typeof import("node:sqlite") {
  const { emitWarning } = process;
  try {
    process.emitWarning = () => {};
    return require("node:sqlite");
  } finally {
    process.emitWarning = emitWarning;
  }
}

function register(): void {
  // The driver `sqlite3` loads extensions asynchronously, but its addon exports SQLite's functions.
  const dlopen = process.dlopen;
  process.dlopen = function (...args) {
    dlopen.apply(this, args);
    unwrap(native.vfsRegisterIn(args[1]));
  };
  onPackage(({ filename, exports }) => {
    // Only the entry points have this property.
    if (!exports?.SqliteError) return;
    if (/[\\/]better-sqlite3[\\/]lib[\\/]|[\\/]libsql[\\/]index\.js$/.test(filename)) {
      loadVfs(new exports(":memory:"));
    } else if (/[\\/]libsql[\\/]promise\.js$/.test(filename)) {
      require(filename.replace(/promise\.js$/, "index.js"));
    }
  });
  if (isBuiltin("node:sqlite")) {
    loadVfs(new (requireNodeSqlite().DatabaseSync)(":memory:", { allowExtension: true }));
  }
}

if (!process.env.QUORUMLITE_VFS) {
  throw new Error("quorumlite/register has found no node: start the program with `quorumlite run`");
}
// Another copy of this package may have run already.
const REGISTERED = Symbol.for("quorumlite.register");
if (!(REGISTERED in globalThis)) {
  register();
  Object.defineProperty(globalThis, REGISTERED, { value: true });
}
