/** The options and results of `quorumlite/compat`. */

import type { ConnectionOptions } from "../blocking/options.js";
import type { Dates } from "../types.js";

/** The options of `new Database`. */
export interface Options extends ConnectionOptions {
  /** Refuses writes; the directory must exist. */
  readonly?: boolean;
  /** The directory must exist. */
  fileMustExist?: boolean;
  /**
   * Milliseconds to wait for the write lock (`PRAGMA busy_timeout`); 5,000 by default. A wait for
   * another node lasts at least the node's `timeoutMs`. This does not limit a running statement.
   */
  timeout?: number;
  /** Called with each statement before it runs. */
  verbose?: ((sql: string) => unknown) | null | undefined;
  /** Take `true` and `false` as parameters, for 1 and 0. */
  booleans?: boolean;
  /** Accepts `Date` parameters and stores them in this format. */
  dates?: Dates;
  /** Has no effect. */
  nativeBinding?: unknown;
}

/** The result of `statement.run`. */
export interface RunResult {
  /** Rows that the statement itself inserted, updated or deleted. */
  readonly changes: number;
  /** The rowid of the last row that this connection has inserted. */
  readonly lastInsertRowid: number | bigint;
}

/** A function that runs in a transaction, or between a savepoint and its release where one is open. */
export interface Transaction<F extends (...args: any[]) => unknown = (...args: any[]) => unknown> {
  (...args: Parameters<F>): ReturnType<F>;
  default(...args: Parameters<F>): ReturnType<F>;
  deferred(...args: Parameters<F>): ReturnType<F>;
  /** Takes the write lock before the function runs. */
  immediate(...args: Parameters<F>): ReturnType<F>;
  /** The same as `immediate`. */
  exclusive(...args: Parameters<F>): ReturnType<F>;
}

/** The options of `database.function`. */
export interface RegistrationOptions {
  /** Accepts any number of arguments, regardless of the function's `length`. */
  varargs?: boolean;
  /** SQLite may use a result more than once. */
  deterministic?: boolean;
  /** Integers are returned as `bigint`. */
  safeIntegers?: boolean;
  /** Has no effect: only a read can call it. */
  directOnly?: boolean;
}

/** The options of `database.aggregate`. */
export interface AggregateOptions<T = unknown> extends RegistrationOptions {
  /** The initial state, or a function that creates it; null by default. */
  start?: T | (() => T);
  /** Adds a row. Returns the next state, or nothing after mutating it. */
  step: (state: T, ...values: any[]) => T | void;
  /** Removes the oldest row. Providing it makes this a window function. */
  inverse?: (state: T, ...values: any[]) => T | void;
  /** From the state to the result; the state itself by default. */
  result?: (state: T) => unknown;
}

/** The progress of a backup. */
export interface BackupMetadata {
  totalPages: number;
  remainingPages: number;
}

/** The options of `database.backup`. */
export interface BackupOptions {
  /** There is only `main`. */
  attached?: string;
  /** Called once, before the copy. An exception aborts the backup. */
  progress?: (info: BackupMetadata) => number | void;
}
