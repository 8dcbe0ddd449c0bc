/** The options and results of `quorumlite/compat`: no code. */

import type { Dates, NodeOptions } from "../types.js";

/** The options of `new Database`. */
export interface Options {
  /** Refuses writes; the directory must exist. */
  readonly?: boolean;
  /** The directory must exist. */
  fileMustExist?: boolean;
  /** The milliseconds that `BEGIN IMMEDIATE` waits for its turn (`PRAGMA busy_timeout`). */
  timeout?: number;
  /** Is told of each statement before it runs. */
  verbose?: ((sql: string) => unknown) | null | undefined;
  /** Take `true` and `false` as parameters, for 1 and 0. */
  booleans?: boolean;
  /** Take a `Date` as a parameter, and store it so. */
  dates?: Dates;
  /** Has no effect. */
  nativeBinding?: unknown;
  /** The options of `open`: what makes the database a member of a cluster. */
  node?: NodeOptions;
}

/** What `statement.run` did. */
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
  /** Waits for a turn, in which other writers wait: conflicts are rare then. */
  immediate(...args: Parameters<F>): ReturnType<F>;
  /** The same as `immediate`. */
  exclusive(...args: Parameters<F>): ReturnType<F>;
}

/** The options of `database.function`. */
export interface RegistrationOptions {
  /** It takes any number of arguments, not as many as its `length` says. */
  varargs?: boolean;
  /** SQLite may use a result more than once. */
  deterministic?: boolean;
  /** Integers come as `bigint`. */
  safeIntegers?: boolean;
  /** Has no effect: only a read can call it. */
  directOnly?: boolean;
}

/** The options of `database.aggregate`. */
export interface AggregateOptions<T = unknown> extends RegistrationOptions {
  /** The state before the first row, or what makes it; null by default. */
  start?: T | (() => T);
  /** Adds a row; gives the next state, or nothing where it has changed this one. */
  step: (state: T, ...values: any[]) => T | void;
  /** Takes the oldest row out; with it, this is a window function. */
  inverse?: (state: T, ...values: any[]) => T | void;
  /** From the state to the result; the state itself by default. */
  result?: (state: T) => unknown;
}

/** How far a backup is. */
export interface BackupMetadata {
  totalPages: number;
  remainingPages: number;
}

/** The options of `database.backup`. */
export interface BackupOptions {
  /** There is only `main`. */
  attached?: string;
  /** Is called once, before the copy is made in one step; what it throws ends the backup. */
  progress?: (info: BackupMetadata) => number | void;
}
