/** Finds and loads the native addon: from this package's own build, or a prebuilt package. */

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { isMainThread } from "node:worker_threads";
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

/** Parameters, checked: the names (null: by position), and the values. */
export type NativeParams = [
  names: string[] | null,
  values: (null | boolean | number | bigint | string | Uint8Array | Float64Array)[],
];

export interface NativeRows {
  columns: string[];
  declaredTypes: (string | null)[];
  rows: Value[][];
  /** Set for a large result. `take` appends the next chunk and returns whether more remain. */
  chunks?: { take(add: AddRow, into: unknown[]): boolean };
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
  queryStream(sql: string, params: NativeParams, cancel: Cancel): Pending<NativeStream>;
  query(sql: string, params: NativeParams, cancel: Cancel): Pending<NativeRows>;
  execute(sql: string, params: NativeParams, cancel: Cancel): Pending<NativeTransactionResult>;
  executeBatch(
    sqls: string[],
    params: NativeParams[],
    cancel: Cancel,
  ): Pending<NativeTransactionResult[]>;
  beginSavepoint(cancel: Cancel): Pending<number>;
  endSavepoint(number: number, keep: boolean, cancel: Cancel): Pending<null>;
  commit(cancel: Cancel): Pending<null>;
  rollback(): Pending<null>;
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
  release(): Pending<null>;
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
  close(): Pending<null>;
}

export interface NativeSession {
  execute(
    sql: string,
    params: NativeParams,
    inline: boolean,
    streaming: boolean,
    cancel: Cancel,
  ): Pending<NativeTransactionResult | [first: NativeTransactionResult, rest: NativeStream]>;
  executeBatch(
    sqls: string[],
    params: NativeParams[],
    cancel: Cancel,
  ): Pending<NativeTransactionResult[]>;
  queryStream(sql: string, params: NativeParams, cancel: Cancel): Pending<NativeStream | null>;
  describe(sql: string, cancel: Cancel): Pending<StatementInfo>;
  close(): Pending<null>;
  readonly inTransaction: boolean;
  readonly hasTemporary: boolean;
  lastInsertRowid(): number | bigint;
  changes(): number;
  totalChanges(): number;
  readonly index: number;
}

/** A driver's initial settings. Omitted ones follow the database's defaults. */
export interface ConnectionSettings {
  foreignKeys?: boolean;
  doubleQuotedStrings?: boolean;
}

export interface NativeSessionOptions extends ConnectionSettings {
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
  write(chunk: Uint8Array, cancel: Cancel): Pending<null>;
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
  ack(position: number, cancel: Cancel): Pending<null>;
  ackStatement(position: number): Outcome<string>;
  close(): Pending<null>;
}

export interface Cancellation {
  cancel(): void;
}

type Cancel = Cancellation | undefined;
type Seconds = number | undefined;

export interface AdminArguments {
  nodeId?: string;
  index?: number;
  force?: boolean;
  timeout: Seconds;
}

type NativeOutboxWrite = Omit<OutboxWrite, "error"> & { failure?: Failure };

export interface NativeNode {
  isOwner(): boolean;
  driverConsistency(): "acknowledged" | "session";
  execute(
    sql: string,
    params: NativeParams,
    timeout: Seconds,
    key: string | undefined,
    cancel: Cancel,
  ): Pending<NativeResult>;
  executeBatch(
    sqls: string[],
    params: NativeParams[],
    timeout: Seconds,
    key: string | undefined,
    cancel: Cancel,
  ): Pending<NativeResult[]>;
  enqueue(
    sql: string,
    params: NativeParams,
    timeout: Seconds,
    key: string | undefined,
    cancel: Cancel,
  ): Pending<NativeQueuedWrite>;
  flush(timeout: Seconds, cancel: Cancel): Pending<null>;
  query(
    sql: string,
    params: NativeParams,
    options: NativeReadOptions | undefined,
    inline: boolean,
    cancel: Cancel,
  ): Pending<NativeRows>;
  querySync(
    sql: string,
    params: NativeParams,
    options: NativeReadOptions | undefined,
  ): Outcome<NativeRows>;
  queryStream(
    sql: string,
    params: NativeParams,
    options: NativeReadOptions,
    cancel: Cancel,
  ): Pending<NativeStream>;
  attempts(options: NativeTransactionOptions): Outcome<NativeAttempts>;
  session(options: NativeSessionOptions): Outcome<NativeSession>;
  executeScript(script: string, timeout: Seconds, cancel: Cancel): Pending<ScriptSummary>;
  executeScriptFile(path: string, timeout: Seconds, cancel: Cancel): Pending<ScriptSummary>;
  backup(
    path: string | undefined,
    format: string,
    overwrite: boolean,
    vacuum: boolean,
    compress: boolean,
    after: number,
  ): Outcome<NativeBackup>;
  upload(): NativeUpload;
  load(path: string, cancel: Cancel): Pending<BackupSummary>;
  status(): Outcome<Status>;
  events(): Outcome<NativeEvents>;
  metricsText(): Outcome<string>;
  members(cancel: Cancel): Pending<Member[]>;
  waitForLeader(timeout: Seconds, cancel: Cancel): Pending<string>;
  admin(name: string, args: AdminArguments, cancel: Cancel): Pending<null>;
  keepVoters(
    voters: number | undefined,
    replaceAfter: Seconds,
    removeAfter: Seconds,
    timeout: Seconds,
    cancel: Cancel,
  ): Pending<null>;
  contentHash(cancel: Cancel): Pending<ContentHash>;
  close(): Pending<null>;
}

/** A value as the synchronous drivers bind it: every number is a REAL. */
export type Plain = null | number | bigint | string | Uint8Array;

/** One invocation of a user-defined function. */
export type NativeCall = [
  number: number,
  method: "call" | "start" | "step" | "inverse" | "value" | "finalize",
  group: number,
  args: Value[],
];

/** A user-defined function. An arity of -1 allows any number of arguments. */
export type NativeDefinition = [
  kind: "function" | "deterministic" | "fold" | "window_fold",
  name: string,
  arity: number,
];

/** A statement's description. In `columns` and `tables`, a NUL ends each name; an expression's table is `$`. */
export type NativePrepared = [
  parameters: (string | null)[],
  columns: string,
  tables: string,
  readOnly: boolean,
  tail: string,
];

/** The state of a running statement; null on success, unless further rows follow in `rest`. */
export type Step = null | { failure?: Failure; call?: NativeCall; rest?: NativeStream };

/** Adds a row to an array. */
export type AddRow = (this: unknown[], ...values: Value[]) => void;

/** Described in `src/connection.rs`. */
export interface NativeConnection {
  start(sql: string, names: string[] | null, values: Plain[], inline: boolean): Step;
  keep(index: number, sql: string, names: string[] | null, expected: string): void;
  read(
    index: number,
    values: Plain | Plain[],
    add: AddRow,
    into: unknown[],
    limit: number,
    bigint: boolean,
  ): boolean;
  answer(value: Plain, failed: boolean): Step;
  rows(
    expected: string,
    add: AddRow,
    into: unknown[],
    limit: number,
    bigint: boolean,
  ): number | string[];
  stream(sql: string, names: string[] | null, values: Plain[]): Outcome<NativeStream | null>;
  advance(stream: NativeStream): Outcome<true | null>;
  describe(sql: string): Outcome<StatementInfo>;
  prepare(sql: string): Outcome<NativePrepared>;
  loadExtension(path: string, entryPoint: string | undefined): Outcome<null>;
  define(definitions: NativeDefinition[], bigints: boolean[]): void;
  inTransaction(): boolean;
  asynchronous(): NativeSession;
  changes(): number;
  takeChanges(): number;
  lastInsertRowid(): number | bigint;
  close(): Outcome<null>;
}

interface Native {
  openBlocking(options: NativeOpenOptions): Outcome<NativeNode>;
  redirectInstall(): Outcome<Record<string, string>>;
  redirectOpen(file: string, position: number, isConnecting: boolean): Outcome<NativeNode>;
  redirectResolve(path: string): string;
  redirectMustStart(file: string, position: number): boolean;
  redirectFinish(): void;
  vfsRegisterIn(library: string): Outcome<boolean>;
  closeBlocking(node: NativeNode): Outcome<null>;
  backupBlocking(node: NativeNode, path: string): Outcome<BackupSummary>;
  loadBlocking(node: NativeNode, path: string): Outcome<BackupSummary>;
  connect(node: NativeNode, options: NativeSessionOptions): Outcome<NativeConnection>;
  firstRowOnly(sql: string): string | null;
  isBlank(sql: string): boolean;
  splitAtParameters(sql: string): (string | number)[];
  splitScript(script: string): string[];
  sqliteVersion(): string;
  open(options: NativeOpenOptions, cancel: Cancel): Pending<NativeNode>;
  openWatch(
    node: NativeNode,
    sql: string,
    params: NativeParams,
    cancel: Cancel,
  ): Pending<NativeWatch>;
  createFeed(node: NativeNode, name: string, options: object, cancel: Cancel): Pending<null>;
  issueToken(
    node: NativeNode,
    name: string,
    rights: string,
    expires: number | undefined,
    cancel: Cancel,
  ): Pending<string>;
  revokeToken(node: NativeNode, name: string, cancel: Cancel): Pending<null>;
  tokens(node: NativeNode, cancel: Cancel): Pending<TokenInfo[]>;
  dropFeed(node: NativeNode, name: string, cancel: Cancel): Pending<null>;
  resumeFeed(node: NativeNode, name: string, cancel: Cancel): Pending<null>;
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
  outboxAdd(node: NativeNode, sqls: string[], params: NativeParams[]): Pending<number>;
  outboxList(node: NativeNode, rejected: boolean): Pending<NativeOutboxWrite[]>;
  outboxDismiss(node: NativeNode, id: number): Pending<null>;
  outboxFlush(node: NativeNode, timeout: Seconds, cancel: Cancel): Pending<null>;
  lockHolder(node: NativeNode, name: string, cancel: Cancel): Pending<LockHolder | null>;
  nextLockHolder(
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
  startLogging(level: string, callback: (records: Partial<LogRecord>[]) => void): Outcome<null>;
  runTool(args: string[]): number;
  shutdown(isMainThread: boolean): void;
  Cancellation: new () => Cancellation;
}

/** The platform as the prebuilt packages spell it: `linux-x64-gnu`, `darwin-arm64`. */
function platform(): string {
  const parts: string[] = [process.platform, process.arch];
  if (process.platform === "linux") {
    // A report would ask the DNS for the name of each open socket, which may take seconds.
    const reports = process.report as typeof process.report & { excludeNetwork: boolean };
    const { excludeNetwork } = reports;
    reports.excludeNetwork = true;
    const report = reports.getReport() as { header: { glibcVersionRuntime?: string } };
    reports.excludeNetwork = excludeNetwork;
    parts.push(report.header.glibcVersionRuntime === undefined ? "musl" : "gnu");
  }
  return parts.join("-");
}

/** Whether a bundler has moved this code away from the native library. */
function isBundled(): boolean {
  if (typeof __filename !== "string") return true;
  // Some bundlers substitute the original file name under a nonexistent root.
  return !__filename.endsWith(join("dist", "native.js")) || !existsSync(__filename);
}

/**
 * The library from the package of a platform, if there is such a package. Each name is written out for
 * the tools that trace which files a server needs (Next.js, Nitro, Vercel).
 */
function prebuilt(platform: string): Native | undefined {
  if (platform === "linux-x64-gnu") return require("@quorumlite/linux-x64-gnu");
  if (platform === "linux-x64-musl") return require("@quorumlite/linux-x64-musl");
  if (platform === "linux-arm64-gnu") return require("@quorumlite/linux-arm64-gnu");
  if (platform === "linux-arm64-musl") return require("@quorumlite/linux-arm64-musl");
  if (platform === "darwin-arm64") return require("@quorumlite/darwin-arm64");
  if (platform === "darwin-x64") return require("@quorumlite/darwin-x64");
  if (platform === "win32-x64") return require("@quorumlite/win32-x64");
  return undefined;
}

/** A library of another version has other calls. */
function checkVersion(platform: string): void {
  const version = (of: string) => createRequire(__filename)(`${of}/package.json`).version as string;
  const [ours, theirs] = [version(".."), version(`@quorumlite/${platform}`)];
  if (ours === theirs) return;
  throw new Error(
    `quorumlite ${ours} does not match @quorumlite/${platform} ${theirs}: install the same version of both`,
  );
}

function load(): Native {
  if (isBundled()) {
    throw new Error(
      "quorumlite has a native library and cannot be bundled: leave it out of the bundle (esbuild: " +
        '--external:quorumlite; Next.js: serverExternalPackages: ["quorumlite"]; webpack: externals; ' +
        "Vite: ssr.external)",
    );
  }
  const name = platform();
  const own = join(__dirname, "..", "native", `quorumlite.${name}.node`);
  if (existsSync(own)) return createRequire(__filename)(own) as Native;
  let library: Native | undefined;
  let cause: unknown;
  try {
    library = prebuilt(name);
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw e;
    cause = e;
  }
  if (library !== undefined) {
    checkVersion(name);
    return library;
  }
  const builder = JSON.stringify(join(__dirname, "..", "scripts", "native.mjs"));
  throw new Error(
    `quorumlite has no native library for ${name}. If node_modules was made on another platform ` +
      "or with --omit=optional, reinstall it here. Where no prebuilt library exists, install Rust " +
      `(https://rustup.rs) and a C compiler, then run: node ${builder}`,
    { cause },
  );
}

export const native = load();

// Close the environment's nodes on exit. In a terminated worker no JavaScript runs, so the native
// addon closes them.
process.on("exit", () => native.shutdown(isMainThread));
