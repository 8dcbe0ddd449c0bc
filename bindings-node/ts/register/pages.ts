/** Loads the VFS into each SQLite driver, before the application opens a database with it. */

import { isBuiltin } from "node:module";
import { native } from "../native.js";
import { unwrap } from "../outcome.js";
import { onPackage, requireNodeSqlite } from "./drivers.js";

/** The connection of a synchronous driver. */
interface Database {
  loadExtension(path: string): unknown;
  close(): unknown;
}

export function loadVfs(): void {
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
      load(new exports(":memory:"));
    } else if (/[\\/]libsql[\\/]promise\.js$/.test(filename)) {
      require(filename.replace(/promise\.js$/, "index.js"));
    }
  });
  if (isBuiltin("node:sqlite")) {
    load(new (requireNodeSqlite().DatabaseSync)(":memory:", { allowExtension: true }));
  }
}

function load(database: Database): void {
  // SQLite derives the entry point from the name of the file.
  const library = Object.values(require.cache).find((loaded) => loaded?.exports === native);
  database.loadExtension(library!.filename);
  database.close();
}
