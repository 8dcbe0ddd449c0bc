/** `quorumlite/compat`: the application's own better-sqlite3, on the database of a node. */

import type Real from "better-sqlite3";
import { type FileOptions, NodeFile } from "../node-file.js";
import type { Database as OpenDatabase } from "../database.js";
import { firstOfAll } from "../single-row.js";

/** A data directory, `":memory:"`, or an open node or database. The bytes of `serialize()` use no node. */
type Source = string | OpenDatabase | Buffer | null | undefined;

interface DatabaseConstructor {
  new (source?: Source, options?: Database.Options): Real.Database;
  (source?: Source, options?: Database.Options): Real.Database;
  prototype: Real.Database;
  SqliteError: typeof Real.SqliteError;
}

try {
  require.resolve("better-sqlite3");
} catch (cause) {
  throw new Error("quorumlite/compat needs its driver: npm install better-sqlite3", { cause });
}
const Driver: typeof Real = require("better-sqlite3");
const files = new WeakMap<Real.Database, NodeFile>();

// The driver can be called without `new`, which a class cannot.
const Database = function Database(source?: Source, options?: Database.Options) {
  const target: Function = new.target ?? Database;
  const open = (file: unknown): Real.Database => Reflect.construct(Driver, [file, options], target);
  if (Buffer.isBuffer(source)) return open(source);
  const mustExist = Boolean(options?.readonly || options?.fileMustExist);
  const file = new NodeFile(source || ":memory:", options, mustExist);
  const scratch = () => new Driver(":memory:", { nativeBinding: options?.nativeBinding });
  const database = file.connect(scratch, () => open(file.path));
  files.set(database, file);
  return database;
} as DatabaseConstructor;

Object.setPrototypeOf(Database.prototype, Driver.prototype);
Database.prototype.close = function (this: Real.Database) {
  Driver.prototype.close.call(this);
  files.get(this)?.release();
  return this;
};
Database.prototype.prepare = function (this: Real.Database, sql: string) {
  const statement = Driver.prototype.prepare.call(this, sql) as Real.Statement;
  if (statement.reader && !statement.readonly) statement.get = firstOfAll;
  return statement;
} as Real.Database["prepare"];
Database.SqliteError = Driver.SqliteError;

type Database = Real.Database;

declare namespace Database {
  type Database = Real.Database;
  /** The options of better-sqlite3, and those of the node. */
  type Options = Real.Options & FileOptions;
}

export = Database;
