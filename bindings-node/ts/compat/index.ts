/** `quorumlite/compat`: the module is the constructor, as that of better-sqlite3 is. */

import type * as prepared from "../blocking/prepared.js";
import * as database from "./database.js";
import * as error from "./error.js";
import type * as statement from "./statement.js";
import type * as types from "./types.js";

interface DatabaseConstructor {
  new (source?: database.Source, options?: types.Options): database.Database;
  (source?: database.Source, options?: types.Options): database.Database;
  prototype: database.Database;
  SqliteError: typeof error.SqliteError;
}

// A class cannot be called without `new`.
const Database = function Database(...args: unknown[]): unknown {
  return Reflect.construct(database.Database, args, new.target ?? Database);
} as DatabaseConstructor;
Database.prototype = database.Database.prototype;
Database.prototype.constructor = Database;
Database.SqliteError = error.SqliteError;
// Node.js needs this line to detect the named export when another package re-exports this one.
exports.SqliteError = error.SqliteError;

type Database = database.Database;

declare namespace Database {
  type Database = database.Database;
  type Statement<
    Parameters extends unknown[] | {} = unknown[],
    Result = unknown,
  > = statement.Statement<Parameters extends unknown[] ? Parameters : [Parameters], Result>;
  type Transaction<F extends (...args: any[]) => unknown = (...args: any[]) => unknown> =
    types.Transaction<F>;
  type SqliteError = error.SqliteError;
  type ColumnDefinition = prepared.ColumnDefinition;
  type Options = types.Options;
  type RunResult = types.RunResult;
  type RegistrationOptions = types.RegistrationOptions;
  type AggregateOptions<T = unknown> = types.AggregateOptions<T>;
  type BackupMetadata = types.BackupMetadata;
  type BackupOptions = types.BackupOptions;
}

export = Database;
