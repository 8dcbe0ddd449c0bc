/** Patches each SQLite driver. Our layer for it is loaded at the first redirected connection. */

import { existsSync } from "node:fs";
import Module, { isBuiltin, syncBuiltinESMExports } from "node:module";
import { findRedirected, parseLocation } from "../blocking/redirected.js";
import { acceptInstances, isRedirected, redirectClass } from "./classes.js";

/** The exports of a module that has no types here. */
type Exports = any;

export function patchDrivers(): void {
  onPackage(patchPackage);
  if (isBuiltin("node:sqlite")) patchNodeSqlite();
}

/** Calls `patch` for every CommonJS file that is loaded, and for each later one. */
export function onPackage(patch: (loaded: Module) => void): void {
  // Both `require` and `import` call this for a CommonJS file, wherever its package is installed.
  const prototype = Module.prototype as Module & { _compile(...args: unknown[]): unknown };
  const compile = prototype._compile;
  prototype._compile = function (...args) {
    const result = compile.apply(this, args);
    patch(this);
    return result;
  };
  for (const loaded of Object.values(require.cache)) if (loaded) patch(loaded);
}

function patchPackage(loaded: Module): void {
  const name = /[\\/](better-sqlite3|sqlite3)[\\/]lib[\\/][^\\/]+$/.exec(loaded.filename)?.[1];
  // Only the entry points have these properties.
  if (name === "better-sqlite3" && loaded.exports.SqliteError) {
    loaded.exports = wrapBetterSqlite3(loaded.exports);
  } else if (name === "sqlite3" && loaded.exports.cached) {
    patchSqlite3(loaded.exports);
  }
}

function wrapBetterSqlite3(Plain: Exports): Exports {
  const load = () => {
    const Ours = require("../compat/index.js");
    acceptInstances(Plain.SqliteError, (error) => error instanceof Ours.SqliteError);
    return Ours;
  };
  return redirectClass(Plain, load, (name, options) => {
    const found = typeof name === "string" ? locate(name.trim()) : undefined;
    return found && [found.path, found.isReadOnly ? { ...options, readonly: true } : options];
  });
}

function patchSqlite3(plain: Exports): void {
  const load = () => {
    const ours = require("../sqlite3/index.js");
    acceptInstances(plain.Statement, (statement) => statement instanceof ours.Statement);
    return ours;
  };
  const redirect = (name: unknown, ...rest: unknown[]) => {
    const found = typeof name === "string" ? locate(name) : undefined;
    if (!found?.isReadOnly) return found && [found.path, ...rest];
    return [found.path, plain.OPEN_READONLY, rest.find((last) => typeof last === "function")];
  };
  plain.Database = redirectClass(plain.Database, () => load().Database, redirect);
  const cached = plain.cached.Database;
  plain.cached.Database = function (name: unknown, ...rest: unknown[]) {
    const ours = redirect(name, ...rest);
    return ours ? load().cached.Database(...ours) : cached(name, ...rest);
  };
}

/** The application may not use this module, so this does not warn that it is experimental. */
export function requireNodeSqlite(): Exports {
  const { emitWarning } = process;
  try {
    process.emitWarning = () => {};
    return require("node:sqlite");
  } finally {
    process.emitWarning = emitWarning;
  }
}

function patchNodeSqlite(): void {
  const plain = requireNodeSqlite();
  const { DatabaseSync, StatementSync, backup } = plain;
  const load = () => {
    const ours = require("../sqlite/index.js");
    acceptInstances(StatementSync, (statement) => statement instanceof ours.StatementSync);
    return ours;
  };
  const redirect = (name: unknown, options?: object) => {
    const found = locate(String(name instanceof Uint8Array ? Buffer.from(name) : name));
    return found && [found.path, found.isReadOnly ? { ...options, readOnly: true } : options];
  };
  const value = redirectClass(DatabaseSync, () => load().DatabaseSync, redirect);
  for (const name of ["Database", "DatabaseSync"]) {
    if (name in plain) Object.defineProperty(plain, name, { value });
  }
  if (backup) {
    plain.backup = (...args: unknown[]) =>
      (isRedirected(args[0]) ? load().backup : backup)(...args);
  }
  syncBuiltinESMExports();
}

/** Returns nothing unless the file name or URI is redirected. */
function locate(name: string): { path: string; isReadOnly: boolean } | undefined {
  const { path, mode } = parseLocation(name);
  if (mode === "memory" || !findRedirected(path)) return undefined;
  // SQLite reports the missing file, and creates nothing in these modes.
  if (mode !== "rwc" && !existsSync(path)) return undefined;
  return { path, isReadOnly: mode === "ro" };
}
