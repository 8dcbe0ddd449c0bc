/** Public argument and result types. */

/// <reference lib="esnext.disposable" preserve="true" />

import type * as core from "./generated/calls.js";
import type { BackupProgress, Backups, NodeOptions } from "./generated/types.js";

export type * from "./generated/types.js";

/** The options that `Backups` and `Restore` have in common. */
export type Store = Pick<Backups, "url" | "options" | "key">;

/**
 * A value in a result: NULL, INTEGER (a `bigint` where a `number` would
 * lose precision, or always with the option `bigint`), REAL, TEXT, BLOB.
 */
export type Value = null | number | bigint | string | Bytes;

/** A `Buffer`. Without `@types/node`, it is typed as its base class `Uint8Array`. */
export type Bytes = typeof globalThis extends {
  Buffer: { isBuffer(value: unknown): value is infer B };
}
  ? B
  : Uint8Array;

/**
 * A value that can be bound. A boolean is 0 or 1. A safe integer (`Number.isSafeInteger`, but not
 * -0) binds as INTEGER, every other number as REAL; `NaN` becomes NULL. JavaScript does not tell
 * 1.0 from 1: use `real(1)` to bind a REAL. A `bigint` must fit in 64 bits. docs/guides/queries.md
 * has the stored form of a `Date` and a `Float32Array`.
 */
export type Param =
  null | boolean | number | bigint | string | Uint8Array | Float32Array | Real | Date;

/** Another way to store a `Date`: as the text of `toISOString()`, or as an INTEGER of milliseconds or seconds since 1970. */
export type Dates = "iso" | "ms" | "seconds";

/** A number that binds as REAL even if it is an integer; created by `real()`. */
export interface Real {
  /** The number to bind. */
  readonly value: number;
}

/** An array binds to `?`; an object binds by name to `:name`, `@name`, `$name`. */
export type Params = readonly Param[] | { readonly [name: string]: Param };

/** `Params` for a type `P` of your own, also an `interface`: each of its members must be a value that can be bound. */
export type Bindable<P> = P & { readonly [K in keyof P]: Param };

/** A statement with its parameters, such as the result of the `sql` template tag. */
export interface Sql {
  /** Exactly one SQL statement. */
  readonly sql: string;
  /** An array for `?`, or an object for `:name`. */
  readonly params?: object | null | undefined;
}

/**
 * A statement of a batch: `"sql"`, `["sql", params]`, `{ sql, params }`. The pairs that `map` returns are arrays to
 * TypeScript, so their shape and their values are checked when the batch is run.
 */
export type Statement = string | Sql | readonly (string | object | null | undefined)[];

/** One row, keyed by column name. If two columns share a name, the last one wins; see `Rows.arrays`. */
export type Row = { [column: string]: Value };

/** The rows of a result: an array of objects, with extra properties that describe the columns. */
export type Rows<R = Row> = R[] & {
  /** The names of the columns, in order. */
  readonly columns: readonly string[];
  /** The type of each column as written in CREATE TABLE; null for an expression, and where it is not known. */
  readonly declaredTypes: readonly (string | null)[];
  /** The same rows as arrays of values, in column order. */
  readonly arrays: readonly (readonly Value[])[];
};

/** The result of a write. */
export interface ExecuteResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  rowsAffected: number;
  /** The rowid of the last row that this statement inserted; 0 if it inserted none. */
  lastInsertRowid: number | bigint;
  /** The log index at which the write was applied. */
  index: number;
  /**
   * Whether the cluster has applied the write. It has not yet if the option `offlineWrites` has put
   * it into the outbox, and the other fields are then those of this device.
   */
  confirmed: boolean;
  /** The ID of an unconfirmed write in the outbox. */
  outboxId: number | null;
  /** The rows of a RETURNING clause. */
  rows: Rows<R>;
}

/**
 * The result of a write in a transaction. In an optimistic one, **counters read before the commit**
 * must be unchanged at commit, or it conflicts. Under the write lock they are final at once.
 */
export interface TransactionResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  readonly rowsAffected: number;
  /**
   * The rowid of the last row that this statement inserted; 0 if it inserted none. Inside SQL,
   * `last_insert_rowid()` returns the same value without causing a conflict.
   */
  readonly lastInsertRowid: number | bigint;
  /**
   * The ID of the statement's transaction in the outbox, once the option `offlineWrites` has
   * committed it there. The cluster has not confirmed it then.
   */
  readonly outboxId: number | null;
  /** The rows of a RETURNING clause. */
  readonly rows: Rows<R>;
}

/** The parameters and result columns of a statement, from `Session.describe`. */
export interface StatementInfo {
  /** One for each parameter: its name with its prefix, or `null` where it has none. */
  parameters: (string | null)[];
  /** The result columns; empty if the statement returns no rows. */
  columns: ColumnInfo[];
  /** Whether the statement leaves the database unchanged. */
  readOnly: boolean;
  /** The text after the first statement. It was not compiled. */
  tail: string;
}

/** A result column. An expression has only a name. */
export interface ColumnInfo {
  /** The column's name in the result. */
  name: string;
  /** The type as written in CREATE TABLE. */
  declaredType: string | null;
  /** The column's name in its source table. */
  origin: string | null;
  /** The source table. */
  table: string | null;
  /** The source database, such as `main`. */
  database: string | null;
}

/** Options of `backup`. */
export interface BackupOptions extends core.BackupOptions, SignalOptions {
  /** Called periodically. An exception aborts the backup. */
  progress?: (progress: BackupProgress) => void;
}

/** Options of `load`. */
export interface LoadOptions extends SignalOptions {
  /** The key of an encrypted backup. With it, any other file is refused. */
  key?: string;
}

/** A destination stream: a Node.js `Writable` or a web `WritableStream`. */
export type BackupTarget =
  | {
      write(chunk: Uint8Array, written: (error?: Error | null) => void): unknown;
      on(event: "error", listener: (error: Error) => void): unknown;
      off(event: "error", listener: (error: Error) => void): unknown;
    }
  | { getWriter(): { write(chunk: Uint8Array): Promise<void>; releaseLock(): void } };

/** A finished statement, for `node.onStatement`. It has no parameters, because those may be secret. */
export interface StatementEvent {
  /** The text. That of a batch has each of its statements, separated by `"; "`. */
  sql: string;
  /** The name of the database. */
  database: string;
  /** How long the call took, including its waits for the write lock and for other nodes. */
  durationMs: number;
  /** Why it failed, if it did. That includes an `AbortError`. */
  error: Error | null;
}

/** How much is logged. */
export type LogLevel = "error" | "warning" | "info" | "debug" | "off";

/** A log record. */
export interface LogRecord {
  /** The severity. */
  level: Exclude<LogLevel, "off">;
  /** The text of the record. */
  message: string;
  /** The module that logged the record. */
  target: string;
  /** The node that the record concerns, if known. */
  nodeId: string | null;
  /** The index of the log entry being processed, if any. */
  index: number | null;
}

/** Options of `open`. The real drivers take only `NodeOptions`. */
export interface OpenOptions extends NodeOptions {
  /** Returns every INTEGER as a `bigint`, even if a `number` could hold it. */
  bigint?: boolean | undefined;
  /** Stores a `Date` in this format instead of SQLite's `2027-01-04 12:30:00.250`, for existing data. */
  dates?: Dates | undefined;
  /** Aborts opening and releases the directory. */
  signal?: AbortSignal | undefined;
}

/** Options of every call. */
export interface CallOptions {
  /** The timeout in milliseconds. The default is the `timeoutMs` given to `open`, or 10,000. */
  timeoutMs?: number | undefined;
  /** Rejects the call immediately with an `AbortError`. A write may still be applied. */
  signal?: AbortSignal | undefined;
}

/** Options of writes. */
export interface WriteOptions extends core.WriteOptions, SignalOptions {}

/** Options of `transaction`. An aborted `signal` rolls it back. */
export interface TransactionOptions extends core.TransactionOptions, SignalOptions {}

/** Options of `session`. */
export interface SessionOptions extends core.SessionOptions {
  /**
   * Milliseconds to wait for the write lock before `SQLITE_BUSY` (`PRAGMA busy_timeout`); 5,000 by
   * default. A wait for another node lasts at least as long as the node's timeout.
   */
  busyTimeoutMs?: number | undefined;
}

/** Options of `keepVoters`. */
export interface VoterOptions extends CallOptions {
  /** Milliseconds that a voter must be down to lose its vote, and up to regain it; 30,000 by default. */
  replaceAfterMs?: number | undefined;
  /** Milliseconds after which an unreachable learner is removed; never by default. */
  removeAfterMs?: number | undefined;
}

/** Options of calls without a deadline of their own. */
export type SignalOptions = Pick<CallOptions, "signal">;

/** Options of `queryStream`. */
export interface StreamOptions extends core.ReadOptions, SignalOptions {}

/** Options of `query`. */
export interface QueryOptions extends Omit<StreamOptions, "idleTimeoutMs"> {}
