/** `quorumlite/sqlite3`: the callback API of the npm package sqlite3. */

import { resolve } from "node:path";
import { native } from "../native.js";
import { Database } from "./database.js";
import { popCallback } from "./values.js";

export * from "./constants.js";
export { Database, type Options } from "./database.js";
export { type RunResult, Statement } from "./statement.js";

/** The version of SQLite, such as `"3.55.0"`. */
export const VERSION = native.sqliteVersion();
/** The same as a number, such as 3055000. */
export const VERSION_NUMBER = VERSION.split(".").reduce((n, part) => n * 1000 + Number(part), 0);

type OpenArguments = ConstructorParameters<typeof Database>;

/** `cached.Database(…)`, with or without `new`, returns one connection for each directory. */
export const cached = {
  objects: {} as Record<string, Database>,
  Database: function (...args: OpenArguments): Database {
    const [source] = args;
    if (typeof source !== "string" || ["", ":memory:"].includes(source))
      return new Database(...args);
    const existing = cached.objects[resolve(source)];
    if (existing) return existing.wait(popCallback(args) as OpenArguments[2]);
    return (cached.objects[resolve(source)] = new Database(...args));
  },
};

/** Returns this module. Unlike in sqlite3, it does not extend stack traces. */
export function verbose(): typeof import("./index.js") {
  return module.exports;
}

// Compilers that honor `__esModule` look here for `import sqlite3 from …`.
module.exports.default = module.exports;
