/** The calls of the native addon (`src/`). Durations are in seconds. */

import type { Change, Commit } from "./changes.js";
import type { Failure } from "./errors.js";
import type { LockHolder } from "./lock.js";
import type { MigrationReport } from "./migration.js";
import type { OutboxWrite } from "./outbox.js";
import type {
  CheckReport,
  BackupProgress,
  BackupSummary,
  ContentHash,
  Event,
  FeedInfo,
  TokenInfo,
  LogRecord,
  Member,
  MigrationProgress,
  Recovery,
  ScriptSummary,
  StatementInfo,
  Status,
  Value,
} from "./types.js";

/** The result of a native call; empty if it was cancelled. */
export interface Outcome<T> {
  value?: T;
  failure?: Failure;
}

/** An outcome that may have to be waited for. */
export type Pending<T> = Outcome<T> | Promise<Outcome<T>>;

/** A checked statement. `names` is null if the values bind by position. */
export type NativeSql = [
  sql: string,
  names: string[] | null,
  values: (null | boolean | number | bigint | string | Uint8Array | Float64Array)[],
];

export interface NativeRows {
  columns: string[];
  declaredTypes: (string | null)[];
  rows: Value[][];
  /** Set for a large result. `take` appends the next chunk and returns whether more remain. */
  chunks?: { take(add: (this: unknown[], ...values: Value[]) => void, into: unknown[]): boolean };
}

export interface NativeResult {
  rowsAffected: number;
  lastInsertRowid: number | bigint;
  index: number;
  rows: NativeRows;
}

export interface NativeOpenOptions {
  config: object;
  bigint?: boolean;
}

export interface NativeReadOptions {
  consistency: string | undefined;
  maxStaleness: Seconds;
  timeout: Seconds;
  idleTimeout?: Seconds;
}

export interface NativeWriteOptions {
  timeout: Seconds;
  key?: string | undefined;
}

export interface NativeStream {
  readonly columns: string[];
  nextRows(limit: number, cancel: Cancel): Pending<NativeRows | null>;
  close(): void;
}

/** An optimistic commit verifies the counters that were read. `rows` can be called only once. */
export interface NativeTransactionResult {
  rowsAffected(): number;
  lastInsertRowid(): number | bigint;
  rows(): NativeRows;
}

export interface NativeTransaction {
  queryStream(sql: NativeSql, cancel: Cancel): Pending<NativeStream>;
  query(sql: NativeSql, cancel: Cancel): Pending<NativeRows>;
  execute(sql: NativeSql, cancel: Cancel): Pending<NativeTransactionResult>;
  executeBatch(batch: NativeSql[], cancel: Cancel): Pending<NativeTransactionResult[]>;
  beginSavepoint(cancel: Cancel): Pending<number>;
  endSavepoint(number: number, keep: boolean, cancel: Cancel): Pending<void>;
  commit(cancel: Cancel): Pending<void>;
  rollback(): Pending<void>;
  readonly index: number | null;
}

export interface NativeTransactionOptions {
  retries: number | undefined;
  readOnly: boolean | undefined;
  mode: string | undefined;
  consistency: string | undefined;
  timeout: Seconds;
  idleTimeout: Seconds;
  totalTimeout: Seconds;
  key: string | undefined;
}

export interface NativeQueuedWrite {
  wait(cancel: Cancel): Pending<NativeResult>;
}

export interface NativeAttempts {
  begin(): Outcome<NativeTransaction>;
  prepareRetry(last: NativeTransaction, cancel: Cancel): Pending<boolean>;
}

export interface NativeLock {
  readonly token: number;
  readonly guard: string;
  readonly held: boolean;
  whenLost(callback: () => void): void;
  release(): Pending<void>;
}

export interface NativeMigration {
  version: number;
  name: string;
  sql: string | undefined;
  foreignKeysOff: boolean;
}

export interface NativeMigrator {
  next(
    cancel: Cancel,
  ): Pending<{ version: number; transaction: NativeTransaction } | MigrationReport>;
  prepareRetry(): Pending<boolean>;
  close(): Pending<void>;
}

export interface NativeSession {
  execute(
    sql: NativeSql,
    inline: boolean,
    streaming: boolean,
    cancel: Cancel,
  ): Pending<[first: NativeTransactionResult, rest: NativeStream | null]>;
  executeBatch(batch: NativeSql[], cancel: Cancel): Pending<NativeTransactionResult[]>;
  queryStream(sql: NativeSql, cancel: Cancel): Pending<NativeStream | null>;
  describe(sql: string, cancel: Cancel): Pending<StatementInfo>;
  close(): Pending<void>;
  readonly inTransaction: boolean;
  readonly hasTemporary: boolean;
  lastInsertRowid(): number | bigint;
  changes(): number;
  totalChanges(): number;
  readonly index: number;
}

export interface NativeSessionOptions {
  consistency: string | undefined;
  timeout: Seconds;
  idleTimeout: Seconds;
  totalTimeout: Seconds;
  after: number | undefined;
  lossyText: boolean | undefined;
  transactionMode: string | undefined;
  busyTimeout: Seconds;
}

export interface NativeBackup {
  next(
    cancel: Cancel,
  ): Pending<{ chunk?: Uint8Array; progress?: BackupProgress; done?: BackupSummary }>;
  close(): void;
}

export interface NativeUpload {
  write(chunk: Uint8Array, cancel: Cancel): Pending<void>;
  finish(cancel: Cancel): Pending<BackupSummary>;
  close(): void;
}

export interface NativeEvents {
  ready(callback: () => void): void;
  take(): { value?: Event | null };
  close(): void;
}

export interface NativeWatch {
  next(timeout: Seconds): Pending<NativeRows | null>;
  close(): void;
}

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

export interface NativeFeed {
  next(timeout: Seconds): Pending<NativeCommit | null>;
  ack(position: number, cancel: Cancel): Pending<void>;
  ackStatement(position: number): Outcome<string>;
  close(): Pending<void>;
}

export interface Cancellation {
  cancel(): void;
}

type Cancel = Cancellation | undefined;
type Seconds = number | undefined;

export interface AdminArguments {
  nodeId?: string;
  force?: boolean;
  replaceAfter?: Seconds;
  removeAfter?: Seconds;
  timeout: Seconds;
}

type NativeOutboxWrite = Omit<OutboxWrite, "error"> & { failure: Failure | null };

export interface NativeNode {
  isOwner(): boolean;
  execute(sql: NativeSql, options: NativeWriteOptions, cancel: Cancel): Pending<NativeResult>;
  executeBatch(
    batch: NativeSql[],
    options: NativeWriteOptions,
    cancel: Cancel,
  ): Pending<NativeResult[]>;
  enqueue(sql: NativeSql, options: NativeWriteOptions, cancel: Cancel): Pending<NativeQueuedWrite>;
  flush(timeout: Seconds, cancel: Cancel): Pending<void>;
  query(
    sql: NativeSql,
    options: NativeReadOptions | undefined,
    inline: boolean,
    cancel: Cancel,
  ): Pending<NativeRows>;
  querySync(sql: NativeSql, options: NativeReadOptions | undefined): Outcome<NativeRows>;
  queryStream(sql: NativeSql, options: NativeReadOptions, cancel: Cancel): Pending<NativeStream>;
  attempts(options: NativeTransactionOptions): Outcome<NativeAttempts>;
  session(options: NativeSessionOptions): Outcome<NativeSession>;
  executeScript(
    script: string,
    options: NativeWriteOptions,
    cancel: Cancel,
  ): Pending<ScriptSummary>;
  executeScriptFile(
    path: string,
    options: NativeWriteOptions,
    cancel: Cancel,
  ): Pending<ScriptSummary>;
  status(): Outcome<Status>;
  events(): Outcome<NativeEvents>;
  metricsText(): Outcome<string>;
  members(cancel: Cancel): Pending<Member[]>;
  waitForLeader(timeout: Seconds, cancel: Cancel): Pending<string>;
  admin(name: string, args: AdminArguments, cancel: Cancel): Pending<void>;
  keepVoters(voters: number | undefined, args: AdminArguments, cancel: Cancel): Pending<void>;
  contentHash(cancel: Cancel): Pending<ContentHash>;
  close(): Pending<void>;
}

export interface Native {
  openShared(options: NativeOpenOptions): Outcome<NativeNode>;
  closeShared(node: NativeNode): Outcome<void>;
  driverFile(node: NativeNode, level: string | undefined): Outcome<[path: string, pragma: string]>;
  driverConsistency(node: NativeNode): "acknowledged" | "session";
  splitScript(script: string): string[];
  beginBackup(node: NativeNode, path: string | undefined, options: object): Outcome<NativeBackup>;
  beginLoad(node: NativeNode): NativeUpload;
  load(node: NativeNode, path: string, cancel: Cancel): Pending<BackupSummary>;
  open(options: NativeOpenOptions, cancel: Cancel): Pending<NativeNode>;
  openWatch(node: NativeNode, sql: NativeSql, cancel: Cancel): Pending<NativeWatch>;
  createFeed(node: NativeNode, name: string, options: object, cancel: Cancel): Pending<void>;
  issueToken(
    node: NativeNode,
    name: string,
    rights: string,
    expires: number | undefined,
    databases: string[] | undefined,
    cancel: Cancel,
  ): Pending<string>;
  databases(node: NativeNode, cancel: Cancel): Pending<string[]>;
  database(node: NativeNode, name: string, cancel: Cancel): Pending<NativeNode>;
  createDatabase(
    node: NativeNode,
    name: string,
    folder: string | undefined,
    cancel: Cancel,
  ): Pending<NativeNode>;
  databasesMigrator(
    node: NativeNode,
    pattern: string,
    folder: string,
  ): { next(cancel: Cancel): Pending<MigrationProgress | null> };
  revokeToken(node: NativeNode, name: string, cancel: Cancel): Pending<void>;
  tokens(node: NativeNode, cancel: Cancel): Pending<TokenInfo[]>;
  dropFeed(node: NativeNode, name: string, cancel: Cancel): Pending<void>;
  resumeFeed(node: NativeNode, name: string, cancel: Cancel): Pending<void>;
  feeds(node: NativeNode, cancel: Cancel): Pending<FeedInfo[]>;
  openFeed(node: NativeNode, name: string, cancel: Cancel): Pending<NativeFeed>;
  takeLock(
    node: NativeNode,
    name: string,
    ttl: Seconds,
    timeout: Seconds,
    wait: boolean,
    cancel: Cancel,
  ): Pending<NativeLock | null>;
  outboxAdd(node: NativeNode, batch: NativeSql[]): Pending<number>;
  outboxList(node: NativeNode, rejected: boolean): Pending<NativeOutboxWrite[]>;
  outboxDismiss(node: NativeNode, id: number): Pending<void>;
  outboxFlush(node: NativeNode, timeout: Seconds, cancel: Cancel): Pending<void>;
  lockHolder(node: NativeNode, name: string, cancel: Cancel): Pending<LockHolder | null>;
  nextHolder(
    node: NativeNode,
    name: string,
    known: number | undefined,
    cancel: Cancel,
  ): Pending<LockHolder | null>;
  migrator(
    node: NativeNode,
    folder: string | undefined,
    list: NativeMigration[],
    dryRun: boolean,
    timeout: Seconds,
  ): Outcome<NativeMigrator>;
  check(dir: string): Pending<CheckReport>;
  recoverLostQuorum(dir: string): Pending<Recovery>;
  startLogging(level: string, callback: (records: Partial<LogRecord>[]) => void): Outcome<void>;
  runTool(args: string[]): number;
  shutdown(isMainThread: boolean): void;
  Cancellation: new () => Cancellation;
}
