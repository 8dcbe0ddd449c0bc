/** What goes in and what comes out: no code. */

/// <reference lib="esnext.disposable" preserve="true" />

import type { Backups, Consistency, NodeOptions } from "./generated/types.js";

export type * from "./generated/types.js";

/** The location of backups, as `Backups` and `Restore` both name it. */
export type Store = Pick<Backups, "url" | "options" | "key">;

/**
 * A value that SQLite stores, as it comes out: NULL, INTEGER (a `bigint` where a `number` would
 * lose precision, or always with the option `bigint`), REAL, TEXT, BLOB.
 */
export type Value = null | number | bigint | string | Bytes;

/** A `Buffer`; to a program without the types of Node.js, the `Uint8Array` that it is. */
export type Bytes = typeof globalThis extends {
  Buffer: { isBuffer(value: unknown): value is infer B };
}
  ? B
  : Uint8Array;

/**
 * A value that can be bound. A boolean is 0 or 1. A safe integer (`Number.isSafeInteger`, but not
 * -0) binds as INTEGER, every other number as REAL; `NaN` becomes NULL. JavaScript does not tell
 * 1.0 from 1: say `real(1)` where it must be a REAL. A `bigint` must fit in 64 bits. A `Date` needs the
 * option `dates`.
 */
export type Param = null | boolean | number | bigint | string | Uint8Array | Real | Date;

/** How a `Date` is stored: as the text of `toISOString()`, or as an INTEGER of milliseconds or seconds since 1970. */
export type Dates = "iso" | "ms" | "seconds";

/** A number that binds as REAL even if it is an integer; made by `real()`. */
export interface Real {
  readonly value: number;
}

/** An array binds to `?`; an object binds by name to `:name`, `@name`, `$name`. */
export type Params = readonly Param[] | { readonly [name: string]: Param };

/** `Params` for a type `P` of your own, also an `interface`: each of its members must be a value that can be bound. */
export type Bindable<P> = P & { readonly [K in keyof P]: Param };

/** A statement with its parameters, as the tag `sql` makes it. */
export interface Sql {
  readonly sql: string;
  readonly params?: object | null | undefined;
}

/**
 * A statement of a batch: `"sql"`, `["sql", params]`, `{ sql, params }`. The pairs that `map` gives are arrays to
 * TypeScript, so their shape and their values are checked when the batch is run.
 */
export type Statement = string | Sql | readonly (string | object | null | undefined)[];

/** One row: its columns by name. Of two columns with one name the last wins; see `Rows.arrays`. */
export type Row = { [column: string]: Value };

/** The rows of an answer: an array of objects, with the columns beside it. */
export type Rows<R = Row> = R[] & {
  /** The names of the columns, in order. */
  readonly columns: readonly string[];
  /** The type of each column as CREATE TABLE has it; null for an expression, and where it is not known. */
  readonly declaredTypes: readonly (string | null)[];
  /** The rows once more, each an array of values in the order of the columns. */
  readonly arrays: readonly (readonly Value[])[];
};

/** What one write did. */
export interface ExecuteResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  rowsAffected: number;
  /** The rowid of the last row that this statement inserted; 0 where it inserted none. */
  lastInsertRowid: number | bigint;
  /** The log index at which the write was applied. */
  index: number;
  /** The rows of a RETURNING clause. */
  rows: Rows<R>;
}

/**
 * What one write of a transaction did, as the transaction sees it. **What you read of it** has to be the
 * same when the transaction commits, or that is a conflict. So any number of transactions may insert into
 * one table at once, as long as they do not ask which rowids they got.
 */
export interface TransactionResult<R = Row> {
  /** Rows that the statement itself inserted, updated or deleted. */
  readonly rowsAffected: number;
  /**
   * The rowid of the last row that this statement inserted; 0 where it inserted none. Inside SQL,
   * `last_insert_rowid()` says the same, and is no reason for a conflict.
   */
  readonly lastInsertRowid: number | bigint;
  /** The rows of a RETURNING clause. */
  readonly rows: Rows<R>;
}

/** What a statement takes and gives; made by `Session.describe`. */
export interface StatementInfo {
  /** One for each parameter: its name with its prefix, or `null` where it has none. */
  parameters: (string | null)[];
  /** Those of the rows that it gives; empty where it gives no rows. */
  columns: ColumnInfo[];
  /** Whether it leaves the database as it is. */
  readOnly: boolean;
  /** What comes after the first statement of the text, and was not looked at. */
  tail: string;
}

/** A column of the rows that a statement gives; an expression has only a name. */
export interface ColumnInfo {
  name: string;
  /** The type as CREATE TABLE has it. */
  declaredType: string | null;
  /** Its name in the table that it comes from. */
  origin: string | null;
  table: string | null;
  database: string | null;
}

/** What `executeScript` did. */
export interface ScriptSummary {
  /** The statements that were run. */
  statements: number;
  /** The rows that they inserted, updated or deleted. */
  rowsAffected: number;
  /** The log index of the last write. */
  index: number;
  /** In how many writes it went: one for each transaction, unless that was too large. */
  commands: number;
}

/** How `backup` makes one. */
export interface BackupOptions extends SignalOptions {
  /**
   * `sqlite`, the default: a database file. `sql`: a text of statements, for the `sqlite3` shell and for
   * `executeScriptFile`.
   */
  format?: "sqlite" | "sql";
  /** Whether a file that has the name already is replaced; otherwise it is an error (`CONFIG_BACKUP_EXISTS`). */
  overwrite?: boolean;
  /** Whether free pages are left out, for which it is written once more. */
  vacuum?: boolean;
  /** Whether it is compressed with gzip; `load`, `boot` and `executeScriptFile` take it as it is. */
  compress?: boolean;
  /** It has at least all up to this log index, such as that of a write on another node. */
  after?: number;
  /** Is told now and then how far it is. What it throws ends the backup. */
  progress?: (progress: BackupProgress) => void;
}

/** How far a backup is. */
export interface BackupProgress {
  /** What is being done; in this order, as far as they are wanted. */
  stage: "copy" | "vacuum" | "check" | "dump" | "compress";
  /** Bytes of this stage that are done. */
  done: number;
  /** Bytes that this stage reads. */
  total: number;
}

/** What takes the bytes of a backup: a `Writable` of Node.js, or a `WritableStream` of the web. */
export type BackupTarget =
  | {
      write(piece: Uint8Array, written: (error?: Error | null) => void): unknown;
      on(event: "error", listener: (error: Error) => void): unknown;
      off(event: "error", listener: (error: Error) => void): unknown;
    }
  | { getWriter(): { write(piece: Uint8Array): Promise<void>; releaseLock(): void } };

/** What a file has in it that was written or loaded. */
export interface BackupSummary {
  /** The log index at which that is the content: all that was written up to there, and nothing later. */
  index: number;
  /** Its size. */
  bytes: number;
}

/** How much is logged. */
export type LogLevel = "error" | "warning" | "info" | "debug" | "off";

/** Something that was logged. */
export interface LogRecord {
  level: Exclude<LogLevel, "off">;
  message: string;
  /** The part of the library that logs. */
  target: string;
  /** The node that it is about, where that is known. */
  nodeId: string | null;
  /** The index of the log entry that was worked on, if it was one. */
  index: number | null;
}

/** Options of `open`. The synchronous drivers take only `NodeOptions`. */
export interface OpenOptions extends NodeOptions {
  /** Give every INTEGER as a `bigint`, also one that a `number` could hold. */
  bigint?: boolean | undefined;
  /** Take a `Date` as a parameter, and store it so. It comes back as what is stored. */
  dates?: Dates | undefined;
  /** Gives up opening; what was begun is closed again. */
  signal?: AbortSignal | undefined;
}

/** Options of every call. */
export interface CallOptions {
  /** Milliseconds; by default the node's. */
  timeoutMs?: number | undefined;
  /** Rejects the call at once with an `AbortError`. Aborted does not mean not written. */
  signal?: AbortSignal | undefined;
}

/** Options of writes. */
export interface WriteOptions extends CallOptions {
  /**
   * An idempotency key: a text that you choose for this write and no other one. Asked for again with it,
   * within a day, from whichever process, a write that was applied is not applied again, and gives what it
   * gave first. One that failed leaves its key free.
   */
  key?: string | undefined;
}

/**
 * What a transaction does about others who write at the same time. `optimistic`: nobody waits, and its
 * commit fails where others came first with something that it should have seen. `immediate`: it waits at
 * its first statement for its turn, in which nobody else's writes are applied for up to 250 ms.
 */
export type TransactionMode = "optimistic" | "immediate";

/** Options of `transaction`; `timeoutMs` is for each of its calls, and an aborted `signal` rolls it back. */
export interface TransactionOptions extends CallOptions {
  /** How often the callback runs again after conflicts, at most; 10 by default. */
  retries?: number | undefined;
  /** It only reads, all of one state of the database. */
  readOnly?: boolean | undefined;
  /** `"optimistic"` by default. After two conflicts it is `"immediate"` by itself. */
  mode?: TransactionMode | undefined;
  /** How fresh the state is that it reads; by default the node's level. */
  consistency?: Consistency | undefined;
  /** After so many milliseconds without a statement the state is given up; 5,000 by default. */
  idleTimeoutMs?: number | undefined;
  /** The same after so many milliseconds in all; 60,000 by default. */
  totalTimeoutMs?: number | undefined;
  /**
   * An idempotency key, as that of a write. A transaction whose key has committed before is not run again: it
   * rejects with the code `CONFIG_KEY_COMMITTED`.
   */
  key?: string | undefined;
}

/** Options of `session`. */
export interface SessionOptions {
  /** How fresh its reads are, and the state at which a transaction begins; by default the node's level. */
  consistency?: Consistency | undefined;
  /** Milliseconds for each statement; by default the node's. */
  timeoutMs?: number | undefined;
  /** After so many milliseconds without a statement the state of a transaction is given up; 60,000 by default. */
  idleTimeoutMs?: number | undefined;
  /** The same after so many milliseconds in all; 300,000 by default. */
  totalTimeoutMs?: number | undefined;
  /** It sees at least this log index: the `index` of another session, on any node. */
  after?: number | undefined;
  /** A TEXT that is not UTF-8 comes with U+FFFD in it, and not as an error: in reads outside of a transaction. */
  lossyText?: boolean | undefined;
}

/** Options of `removeMember`, `demote` and `leave`. */
export interface MemberOptions extends CallOptions {
  /**
   * Also where too few of the voters that are left answer: writes then wait until a majority is there.
   */
  force?: boolean | undefined;
}

/** Options of `keepVoters`. */
export interface VoterOptions extends CallOptions {
  /** Milliseconds that a voter has to be away before it is replaced, and then to be back; 30,000 by default. */
  replaceAfterMs?: number | undefined;
  /**
   * Milliseconds after which a member that is away, and does not vote, is removed; never by default.
   */
  removeAfterMs?: number | undefined;
}

/** Options of `voidCommand`. */
export interface VoidOptions extends CallOptions {
  /** Whatever the other members say that they have applied. */
  force?: boolean | undefined;
}

/** Options of calls without a deadline of their own. */
export type SignalOptions = Pick<CallOptions, "signal">;

/** Options of `queryStream`. */
export interface StreamOptions extends QueryOptions {
  /**
   * After so many milliseconds without a request for rows the stream ends (`Busy`): while it is open, the
   * database's log cannot be cut.
   */
  idleTimeoutMs?: number | undefined;
}

/** Options of `query`. */
export interface QueryOptions extends CallOptions {
  /** How fresh the answer must be; by default the node's level. */
  consistency?: Consistency | undefined;
  /** No answer (`Unavailable`) if the data of this node is older than so many milliseconds. */
  maxStalenessMs?: number | undefined;
}
