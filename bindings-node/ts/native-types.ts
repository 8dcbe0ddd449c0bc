/** The objects and arrays that the native addon builds or reads by hand: see `src/ts.rs`. */

import type { Change, Commit } from "./changes.js";
import type { Failure } from "./errors.js";
import type {
  Cancellation,
  NativeChunks,
  NativeCounters,
  NativeStream,
} from "./generated/native.js";
import type { MigrationReport } from "./migration.js";
import type { OutboxRow, OutboxWrite } from "./outbox.js";
import type { BackupProgress, BackupSummary, Event, MigrationProgress, Value } from "./types.js";

export type Callback<Argument, Result> = (argument: Argument) => Result;

/** The outcome of a call that has failed. No value has this property. */
export interface Failed {
  failedWith: Failure;
}

/** The result of a native call; undefined if it was cancelled. */
export type Outcome<T> = T | Failed;

/** An outcome that may have to be waited for. */
export type Pending<T> = Outcome<T> | Promise<Outcome<T>>;

export type Parameter = null | boolean | number | bigint | string | Uint8Array | Float64Array;

/** What the SQL of a database, a transaction or a session runs on. Only the addon can look inside. */
export type NativeStatements = { readonly __opaque: "NativeStatements" };

/** Runs a single statement. Only a database takes `options`. */
export type NativeSingleCall<Result> = (
  on: NativeStatements,
  options: object | undefined,
  cancel: Cancellation | undefined,
  sql: string,
  names: string[] | undefined,
  ...values: NativeParameters
) => Result;

/** Each value as an argument of its own, or all of them in one. */
export type NativeParameters = Parameter[] | [Parameter[]];

export interface NativeSingleCalls {
  query: NativeSingleCall<Pending<NativeRows>>;
  /** It may stop at the first row. */
  queryFirst: NativeSingleCall<Pending<NativeRows>>;
  querySync: NativeSingleCall<Outcome<NativeRows>>;
  execute: NativeSingleCall<Pending<NativeResult>>;
  /** Only for a session. */
  executeUnlimited: NativeSingleCall<Pending<NativeUnlimited>>;
}

/** A checked statement. `names` is undefined if the values bind by position. */
export type NativeSql = [sql: string, names: string[] | undefined, values: Parameter[]];

/** `count` rows of `executeMany` with the same names or number of values, one after another. */
export type ParameterRun = [count: number, names: string[] | undefined, values: Parameter[]];

/** The values of several rows, one row after another. */
export type NativeValues = Value[];

/**
 * `header` has each column's name and declared type, each followed by a NUL. It is null without
 * columns. A large result has `chunks` instead of values.
 */
export type NativeRows = [
  header: string | null,
  chunks: NativeChunks | undefined,
  ...values: NativeValues,
];

/**
 * Only the write of a database has an `index`. Counters that a commit may still change are all in
 * the first element.
 */
export type NativeFullResult = [
  rowsAffected: number | NativeCounters,
  lastInsertRowid: number | bigint,
  outboxId: number | null,
  index: number | undefined,
  ...rows: NativeRows,
];

/** A statement in a transaction that has changed one row and returns none gives only its rowid. */
export type NativeResult = NativeFullResult | number | bigint;

/** The rows of a large result are in `rest`. */
export type NativeUnlimited = NativeResult | { result: NativeResult; rest: NativeStream };

export interface NativeChange extends Omit<Change, "before" | "after"> {
  /** Absent if the previous change of the commit has the same columns. */
  columns?: string[];
  before: Value[] | null;
  after: Value[] | null;
}

export interface NativeCommit extends Omit<Commit, "time" | "changes"> {
  /** Milliseconds since 1970. */
  time: number;
  changes: NativeChange[];
}

export interface NativeOutboxRow extends Pick<OutboxRow, "table" | "key"> {
  columns: string[];
  seen: Value[] | null;
  wanted: Value[] | null;
  found: Value[] | null;
}

export interface NativeOutboxWrite extends Omit<OutboxWrite, "error" | "rows"> {
  failure: Failure | null;
  rows: NativeOutboxRow[];
}

export type NativeNextEvent = { value?: Event | null };
export type NativeBackupStep = {
  chunk?: Uint8Array;
  progress?: BackupProgress;
  done?: BackupSummary;
};
export type NativeMigrationStep =
  | { version: number; transaction: NativeStatements }
  | { progress: MigrationProgress }
  | { rethrow: true }
  | MigrationReport;
