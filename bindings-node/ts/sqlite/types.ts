/** The options and results of `quorumlite/sqlite`. */

import type { ConnectionOptions } from "../blocking/options.js";

/** A bindable value. `undefined` is NULL, a boolean is 0 or 1, and every number a REAL. */
export type SQLInputValue =
  null | undefined | boolean | number | bigint | string | ArrayBufferView | ArrayBufferLike;

/** A value in a result. */
export type SQLOutputValue = null | number | bigint | string | Uint8Array;

/** The parameters of a run: those with names in an object that comes first. */
export type SQLParameters =
  SQLInputValue[] | [named: Record<string, SQLInputValue>, ...unnamed: SQLInputValue[]];

/** The options of `prepare`; those of the database by default. */
export interface PrepareOptions {
  /** Integers are returned as `bigint`. Otherwise one beyond 53 bits is an error. */
  readBigInts?: boolean | undefined;
  /** Rows are returned as arrays. */
  returnArrays?: boolean | undefined;
  /** Names of parameters may be given without their prefix; true by default. */
  allowBareNamedParameters?: boolean | undefined;
  /** Names that the statement does not have are ignored. */
  allowUnknownNamedParameters?: boolean | undefined;
}

/** The options of `new DatabaseSync`. */
export interface DatabaseSyncOptions extends PrepareOptions, ConnectionOptions {
  /** False: not before `open()`. */
  open?: boolean | undefined;
  /** Refuses writes; the directory must exist. */
  readOnly?: boolean | undefined;
  /** `PRAGMA foreign_keys` of this connection; true by default. */
  enableForeignKeyConstraints?: boolean | undefined;
  /**
   * Milliseconds to wait for the write lock (`PRAGMA busy_timeout`); 0 by default. A wait for
   * another node lasts at least the node's `timeoutMs`. This does not limit a running statement.
   */
  timeout?: number | undefined;
  /** Reads `"text"` as a string if no column has that name; false by default. */
  enableDoubleQuotedStringLiterals?: boolean | undefined;
  /** Allows `loadExtension()`. Default: false. */
  allowExtension?: boolean | undefined;
  /** Has no effect: defensive mode is always on. */
  defensive?: boolean | undefined;
}

/** The result of `statement.run`. */
export interface StatementResultingChanges {
  /** The rows changed by this connection's last INSERT, UPDATE or DELETE. */
  readonly changes: number | bigint;
  /** The rowid of the last row that this connection has inserted. */
  readonly lastInsertRowid: number | bigint;
}

/** The options of `database.function`. */
export interface FunctionOptions {
  /** Accepts any number of arguments, regardless of the function's `length`. */
  varargs?: boolean | undefined;
  /** SQLite may use a result more than once. */
  deterministic?: boolean | undefined;
  /** Integers are returned as `bigint`. */
  useBigIntArguments?: boolean | undefined;
  /** Has no effect: only a read can call it. */
  directOnly?: boolean | undefined;
}

/** The options of `database.aggregate`. */
export interface AggregateOptions<T> extends FunctionOptions {
  /** The initial state, or a function that creates it. */
  start: T | (() => T);
  /** Adds a row, and returns the next state. */
  step: (state: T, ...values: any[]) => T;
  /** Removes the oldest row. Providing it makes this a window function. */
  inverse?: ((state: T, ...values: any[]) => T) | undefined;
  /** From the state to the result; the state itself by default. */
  result?: ((state: T) => SQLInputValue) | undefined;
}

/** The options of `backup`. */
export interface BackupOptions {
  /** There is only `main`. */
  source?: string | undefined;
  /** Likewise. */
  target?: string | undefined;
  /** Has no effect: the copy is made in one step. */
  rate?: number | undefined;
  /** Called once, before that step. */
  progress?: ((info: { totalPages: number; remainingPages: number }) => void) | undefined;
}
