/** `open` and `Node`: the public API. */

import { type InspectOptions, inspect } from "node:util";
import * as check from "./arguments.js";
import { maybeInline } from "./inline.js";
import { backup, upload } from "./backup.js";
import type { FeedOptions } from "./changes.js";
import { registerNames } from "./errors.js";
import { type EventStream, toEvents } from "./events.js";
import { type Feed, createFeed, openFeed } from "./feed.js";
import { Verbs } from "./generated/verbs.js";
import * as locks from "./lock.js";
import type { Lock, LockOptions } from "./lock.js";
import {
  type CreateDatabaseOptions,
  type MigrateDatabasesOptions,
  type MigrateOptions,
  type Migration,
  type MigrationReport,
  migrate,
  migrateDatabases,
} from "./migration.js";
import { type NativeNode, native } from "./native.js";
import { type Outbox, outboxOf } from "./outbox.js";
import { call, unwrap } from "./outcome.js";
import { type QueuedWrite, toQueuedWrite } from "./queue.js";
import { toResult, toRows, toRowsSync } from "./rows.js";
import { type Session, toSession } from "./session.js";
import { type RowStream, toStream } from "./stream.js";
import type { SubscriptionOptions } from "./subscription.js";
import { type Transaction, runTransaction } from "./transaction.js";
import type {
  BackupOptions,
  BackupSummary,
  BackupTarget,
  Bindable,
  Dates,
  CallOptions,
  Consistency,
  ExecuteResult,
  LockHolder,
  OpenOptions,
  QueryOptions,
  Row,
  Rows,
  ScriptSummary,
  SessionOptions,
  SignalOptions,
  Sql,
  Statement,
  Status,
  StreamOptions,
  TransactionOptions,
  VoterOptions,
  WriteOptions,
} from "./types.js";
import { type Watch, openWatch } from "./watch.js";

// Only this module can make a Node.
const MADE_BY_OPEN = Symbol("made by open");
let make: (opened: NativeNode, dates: Dates | undefined) => Node;

/** The `consistency` that the application passed when it opened each node, if any. */
export const chosenConsistency = new WeakMap<NativeNode, Consistency | undefined>();

/** The native side of a node, for the drivers. */
export let nativeOf: (node: Node) => NativeNode;

/**
 * Opens a node in the data directory `dir`, creating it if needed. Without `listen`, the node is
 * standalone and uses no network. If any process already has the directory open, the result is
 * another handle on the same node. When the process that runs the node exits, another takes over.
 *
 * Any SQLite can read the file `main.db` in the directory. To write to it with `node:sqlite` or
 * better-sqlite3, use `quorumlite/sqlite` or `quorumlite/compat`.
 *
 * An open node does not keep the process alive; a pending call does, until its timeout.
 *
 * @throws {@link QuorumliteError}
 * - `Config` if an option is invalid, or the directory cannot be used.
 * - `Unavailable` if the cluster cannot be reached in time.
 * - `Forbidden` if the cluster rejects this node, for example because of a wrong secret.
 * - `Corruption` if the directory is damaged.
 * @example
 * ```ts
 * const standalone = await open("data/app");
 *
 * // Each member has its own `listen` address, and the same `peers` and `secret`.
 * const peers = ["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"];
 * const member = await open("data/n1", { listen: peers[0], peers, secret: "a long secret" });
 * ```
 */
export async function open(dir: string | URL, options?: OpenOptions): Promise<Node> {
  const { native: checked, dates, signal } = check.openOptions(dir, options);
  const opened = await call(
    signal,
    (cancel) => native.open(checked, cancel),
    (late) => void late.close(),
  );
  chosenConsistency.set(opened, options?.consistency);
  return make(opened, dates);
}

/**
 * A cluster member or standalone database in this process, created by `open`.
 *
 * A write that is aborted or times out **may still be applied**. Any call that needs the cluster
 * may reject with a `QuorumliteError` of kind `Unavailable` or `Timeout`, and with `Closed` after
 * `close`. Invalid arguments cause a `TypeError` or `RangeError`, and an aborted `signal` causes an
 * `AbortError`. Timeouts are in milliseconds.
 */
export class Node extends Verbs {
  readonly #native: NativeNode;
  readonly #dates: Dates | undefined;
  #closing: Promise<void> | undefined;
  /** The handle from `open`. Garbage collection of that would close the node. */
  #opened: Node = this;

  static {
    make = (opened, dates) => new Node(MADE_BY_OPEN, opened, dates);
    nativeOf = (node) => node.#native;
    registerNames([this.prototype, Verbs.prototype].flatMap(Object.getOwnPropertyNames));
  }

  private constructor(token: symbol, opened: NativeNode, dates: Dates | undefined) {
    if (token !== MADE_BY_OPEN) {
      throw new TypeError("Node has no public constructor: use open(dir, options)");
    }
    super(opened);
    this.#native = opened;
    this.#dates = dates;
  }

  /**
   * Runs one write on the cluster and waits until it is committed. Any node accepts writes. A write
   * is retried across leader changes and applied at most once.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the SQL or its parameters are invalid.
   * - `Constraint` if the data violates a constraint.
   * - `Forbidden` if the statement needs a session, as ATTACH and BEGIN do.
   * - `Busy` if a transaction held the write lock too long, or the statement exceeds 16 MiB.
   * - `Unavailable` if there is no leader or no quorum.
   * - `Timeout` if the deadline passed. The error code says whether the write may still be applied.
   *   Retrying with the same `key` is safe.
   * - `Config` if the key belongs to another write (`CONFIG_KEY_REUSED`).
   * @example
   * ```ts
   * const result = await node.execute("INSERT INTO person(name) VALUES (?)", ["ann"]);
   * console.log(result.rowsAffected, result.lastInsertRowid);
   * ```
   */
  async execute<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: WriteOptions,
  ): Promise<ExecuteResult<R>> {
    const statement = check.statement(sql, params, this.#dates);
    const o = check.writeOptions(options, "execute");
    return toResult<R>(
      await call(o.signal, (cancel) => this.#native.execute(statement, o.native, cancel)),
    );
  }

  /**
   * Runs several statements as one atomic write, with one result each.
   *
   * @throws {@link QuorumliteError} As for `execute`. The message names the statement that failed.
   * @example
   * ```ts
   * await node.executeBatch([
   *   ["INSERT INTO person(name) VALUES (?)", ["ann"]],
   *   "DELETE FROM person WHERE name IS NULL",
   * ]);
   * ```
   */
  async executeBatch(
    statements: Iterable<Statement> & object,
    options?: WriteOptions,
  ): Promise<ExecuteResult[]> {
    const batch = check.statements(statements, this.#dates);
    const o = check.writeOptions(options, "executeBatch");
    const results = await call(o.signal, (cancel) =>
      this.#native.executeBatch(batch, o.native, cancel),
    );
    return Promise.all(results.map((r) => toResult<Row>(r)));
  }

  /**
   * Queues a write without waiting for its commit. Queued writes are sent in groups but succeed or
   * fail independently. Each is retried until it is applied, exactly once and in call order. Use
   * `wait()` on the returned object for the result; otherwise a failure is only logged.
   *
   * The queue is in memory, so unsent writes are lost if the process dies. `close` drains it for up
   * to 5 seconds.
   *
   * @throws {@link QuorumliteError} `Busy` if the queue stayed full (16,384 writes or 16 MiB) until
   * the timeout. The write was not queued.
   * @example
   * ```ts
   * for (const name of ["ann", "bob"]) {
   *   await node.enqueue("INSERT INTO person(name) VALUES (?)", [name]);
   * }
   * await node.flush();
   * ```
   */
  async enqueue<P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: WriteOptions,
  ): Promise<QueuedWrite> {
    const statement = check.statement(sql, params, this.#dates);
    const o = check.writeOptions(options, "enqueue");
    return toQueuedWrite(
      await call(o.signal, (cancel) => this.#native.enqueue(statement, o.native, cancel)),
    );
  }

  /** The durable outbox of this node's directory, for writes that must work offline. */
  get outbox(): Outbox {
    return outboxOf(this.#native, this.#dates);
  }

  /**
   * Runs a query and returns all its rows, as objects keyed by column name. `params` is an array for
   * `?`, or an object for `:name`. The row type `R` is not checked at run time.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the SQL or its parameters are invalid.
   * - `Forbidden` if the statement writes.
   * - `Busy` if the result exceeds 64 MiB. Use `queryStream` instead.
   * - `Unavailable` if the consistency level or the staleness limit cannot be met.
   * - `Timeout` if the deadline passed.
   * @example
   * ```ts
   * const select = "SELECT id, name FROM person WHERE name = :name";
   * const rows = await node.query<{ id: number; name: string }>(select, { name: "ann" });
   * console.log(rows[0]); // { id: 1, name: 'ann' }
   * ```
   */
  async query<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: QueryOptions,
  ): Promise<Rows<R>> {
    const statement = check.statement(sql, params, this.#dates);
    const o = options === undefined ? undefined : check.queryOptions(options, "query");
    const rows = await call(o?.signal, (cancel) =>
      maybeInline((may) => this.#native.query(statement, o?.native, may && !this.closed, cancel)),
    );
    return toRows<R>(rows);
  }

  /**
   * Runs a query synchronously. It blocks the event loop for microseconds for a small local read,
   * and up to `timeoutMs` otherwise.
   *
   * @throws {@link QuorumliteError} As for `query`.
   */
  querySync<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: Omit<QueryOptions, "signal">,
  ): Rows<R> {
    const statement = check.statement(sql, params, this.#dates);
    const o = options === undefined ? undefined : check.querySyncOptions(options, "querySync");
    return toRowsSync<R>(unwrap(this.#native.querySync(statement, o?.native)));
  }

  /**
   * Streams a result of any size from one snapshot, in bounded memory. `timeoutMs` applies to each
   * fetch.
   *
   * @throws {@link QuorumliteError}
   * - `Busy` if too many streams are open, or this one was idle for too long.
   * - Other kinds as for `query`.
   * @example
   * ```ts
   * for await (const row of await node.queryStream("SELECT name FROM person")) {
   *   console.log(row.name);
   * }
   * ```
   */
  async queryStream<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: StreamOptions,
  ): Promise<RowStream<R>> {
    const statement = check.statement(sql, params, this.#dates);
    const { native: given, signal } = check.streamOptions(options, "queryStream");
    const opened = await call(
      signal,
      (cancel) => this.#native.queryStream(statement, given, cancel),
      (late) => late.close(),
    );
    return toStream<R>(opened, signal);
  }

  /**
   * Starts a live query. It yields the result at once, and again whenever a write on any node has
   * changed it. A slow consumer gets only the newest result.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the query is invalid, or becomes invalid after a schema change.
   * - `Forbidden` if the statement writes.
   * - `Closed` if the node closes during the iteration.
   * @example
   * ```ts
   * for await (const rows of await node.watch("SELECT name FROM person")) {
   *   console.log(rows.map((row) => row.name));
   * }
   * ```
   */
  async watch<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: SubscriptionOptions,
  ): Promise<Watch<R>> {
    const statement = check.statement(sql, params, this.#dates);
    return openWatch<R>(this.#native, statement, check.signalOption(options, "watch"));
  }

  /**
   * Runs `work` in a transaction, commits, and returns its result.
   *
   * **`work` may run more than once**: it is retried if another write changed what it read, so its
   * other side effects must be safe to repeat. An exception rolls back and is rethrown.
   *
   * @throws {@link QuorumliteError}
   * - `Conflict` if the last attempt also conflicted. Nothing was applied.
   * - `Timeout` if the deadline passed. The error code says whether the commit may still be
   *   applied.
   * - `AlreadyCommitted` if a transaction with this `key` has already committed.
   * @example
   * ```ts
   * const paid = await node.transaction(async (tx) => {
   *   const [row] = await tx.query<{ balance: number }>("SELECT balance FROM account WHERE id = 1");
   *   if (!row || row.balance < 30) return false;
   *   await tx.execute("UPDATE account SET balance = ? WHERE id = 1", [row.balance - 30]);
   *   return true;
   * });
   * ```
   */
  async transaction<T>(
    work: (tx: Transaction) => T | PromiseLike<T>,
    options?: TransactionOptions,
  ): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError(`transaction takes a function, not ${check.describe(work)}`);
    }
    const o = check.transactionOptions(options, "transaction");
    return runTransaction(unwrap(this.#native.attempts(o.native)), work, this.#dates, o.signal);
  }

  /**
   * Opens a SQLite connection of its own, which accepts BEGIN and COMMIT as SQL. For application code,
   * `transaction` is simpler.
   *
   * @example
   * ```ts
   * const session = node.session();
   * try {
   *   await session.execute("BEGIN");
   *   await session.execute("INSERT INTO person(name) VALUES (?)", ["ann"]);
   *   await session.execute("COMMIT");
   * } finally {
   *   await session.close();
   * }
   * ```
   */
  session(options?: SessionOptions): Session {
    const o = check.sessionOptions(options, "session");
    const busyTimeout = check.duration(o.given.busyTimeoutMs, "busyTimeoutMs");
    return toSession(unwrap(this.#native.session(o.native, busyTimeout)), this.#dates);
  }

  /**
   * Runs a SQL script, such as the output of `.dump`. A script without BEGIN and COMMIT is one
   * transaction, whatever its size.
   * `timeoutMs` applies to each statement, 60 seconds by default.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the script is invalid or ends inside a transaction.
   * - Other kinds as for `execute`. The message names the line.
   * @example
   * ```ts
   * await node.executeScript("CREATE TABLE tag(name TEXT); INSERT INTO tag VALUES ('new');");
   * ```
   */
  async executeScript(script: string, options?: CallOptions): Promise<ScriptSummary> {
    const text = check.text(script, "script");
    const { timeout, signal } = check.callOptions(options, "executeScript");
    return call(signal, (cancel) => this.#native.executeScript(text, { timeout }, cancel));
  }

  /**
   * Runs a script from a file of any size.
   *
   * @throws {@link QuorumliteError}
   * - `Unavailable` if the file cannot be read (`DISK_ERROR`).
   * - Other kinds as for `executeScript`.
   */
  async executeScriptFile(path: string | URL, options?: CallOptions): Promise<ScriptSummary> {
    const file = check.path(path, "path");
    const { timeout, signal } = check.callOptions(options, "executeScriptFile");
    return call(signal, (cancel) => this.#native.executeScriptFile(file, { timeout }, cancel));
  }

  /**
   * Writes an online backup: one snapshot that includes everything this handle has written or read.
   * The file appears only once it is complete and verified.
   *
   * For a stream, the backup is first staged and verified in the data directory. The stream is not
   * ended.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if the file exists without `overwrite`, or cannot be created.
   * - `Unavailable` if the disk is full or has failed (`BACKUP_FAILED`).
   * - `Corruption` if the local database is damaged.
   * @example
   * ```ts
   * const { bytes, index } = await node.backup("backup.db", { overwrite: true });
   * ```
   */
  async backup(path: string | URL | BackupTarget, options?: BackupOptions): Promise<BackupSummary> {
    return backup(this.#native, path, options);
  }

  /**
   * Replaces the database on all nodes with a SQLite file or a SQL dump, optionally gzipped. The
   * file is checked first, and then replaces the old contents in one transaction, which holds the
   * write lock. Each node needs about four times its size in free space. A stream is read to its end
   * first.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if the file is unreadable or damaged (`CONFIG_LOAD`).
   * - Other kinds as for `execute`.
   * @example
   * ```ts
   * await node.load("backup.db");
   * ```
   */
  async load(
    path: string | URL | AsyncIterable<Uint8Array>,
    options?: SignalOptions,
  ): Promise<BackupSummary> {
    const signal = check.signalOption(options, "load");
    let summary: BackupSummary;
    if (typeof path === "object" && path !== null && Symbol.asyncIterator in path) {
      summary = await upload(this.#native, path, signal);
    } else {
      const file = check.path(path, "path");
      summary = await call(signal, (cancel) => native.load(this.#native, file, cancel));
    }
    for (const warning of summary.warnings) process.emitWarning(warning, "QuorumliteWarning");
    return summary;
  }

  /**
   * Returns this node's view of itself and its cluster, without waiting.
   *
   * @example
   * ```ts
   * const { state, leaderId, members } = node.status();
   * ```
   */
  status(): Status {
    return unwrap(this.#native.status());
  }

  /**
   * Subscribes to changes of leader, membership, reachability and health. The stream starts with
   * the current leader and problems, and ends when the node closes.
   *
   * @example
   * ```ts
   * for await (const event of node.events()) console.log(event.kind, event.message);
   * ```
   */
  events(): EventStream {
    return toEvents(unwrap(this.#native.events()));
  }

  /**
   * Creates a feed, which records each later change until it is acknowledged. Does nothing if the
   * feed exists with the same definition, so every instance may call it at start.
   *
   * @throws {@link QuorumliteError} `CONFIG_FEED` for an invalid name, table, size limit or webhook;
   * `CONFIG_EXISTS` if the feed has another definition.
   */
  async createFeed(name: string, options?: FeedOptions): Promise<void> {
    return createFeed(this.#native, check.text(name, "name"), options);
  }

  /**
   * Opens a consumer that starts after the feed's last acknowledgement. If another consumer is
   * active, this call does not wait: it returns a standby.
   *
   * @throws {@link QuorumliteError} `Config` if there is no such feed (`CONFIG_FEED_UNKNOWN`), or
   * it has a webhook.
   * @example
   * ```ts
   * await node.createFeed("audit", { tables: ["person"] });
   * const feed = await node.feed("audit");
   * for await (const commit of feed) {
   *   for (const change of commit.changes) console.log(change.op, change.after);
   *   await feed.ack(commit.position);
   * }
   * ```
   */
  async feed<R = Row>(name: string, options?: SubscriptionOptions): Promise<Feed<R>> {
    return openFeed<R>(this.#native, check.text(name, "name"), check.signalOption(options, "feed"));
  }

  /**
   * Acquires a cluster-wide lock. Locks are not reentrant.
   *
   * @throws {@link QuorumliteError}
   * - `Timeout` if the lock was not acquired in time (`TIMEOUT`).
   * - `Config` if the name or the time to live is out of range (`CONFIG_INVALID`).
   * @example
   * ```ts
   * const lock = await node.lock("cleanup", { ttlMs: 30_000 });
   * try {
   *   // The guard makes the batch fail if the lock was lost.
   *   await node.executeBatch([lock.guard, "DELETE FROM person WHERE name IS NULL"]);
   * } finally {
   *   await lock.release();
   * }
   * ```
   */
  async lock(name: string, options?: LockOptions): Promise<Lock> {
    return (await locks.takeLock(this.#native, name, options, true)) as Lock;
  }

  /**
   * Like `lock`, but returns null if the lock is already held.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if the name or the time to live is out of range (`CONFIG_INVALID`).
   * - `Timeout` if the cluster did not answer in time.
   */
  async tryLock(name: string, options?: LockOptions): Promise<Lock | null> {
    return locks.takeLock(this.#native, name, options, false);
  }

  /**
   * Runs `work` while holding a lock, then releases it.
   *
   * @throws {@link QuorumliteError}
   * - `Timeout` if the lock was not acquired in time (`TIMEOUT`).
   * - `Conflict` if the lock was lost before the work ended (`LOCK_LOST`).
   */
  async withLock<T>(
    name: string,
    work: (lock: Lock) => T | PromiseLike<T>,
    options?: LockOptions,
  ): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError(`withLock takes a function, not ${check.describe(work)}`);
    }
    return locks.whileHeld(await this.lock(name, options), work);
  }

  /**
   * Yields a lock's holder, then each change until the node closes. A brief holder may be skipped.
   *
   * @throws {@link QuorumliteError} `Config` if the name is not 1 to 255 bytes long
   * (`CONFIG_INVALID`).
   */
  watchLock(name: string, options?: SignalOptions): AsyncGenerator<LockHolder | null, void> {
    return locks.watchLock(this.#native, name, check.signalOption(options, "watchLock"));
  }

  /**
   * Applies pending migrations from a list, or from a folder of files such as `0001_people.sql`.
   * Each is atomic and is applied once per cluster, even with concurrent callers. Afterwards this
   * node reads the new schema.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if the migrations are unreadable, an applied one was changed or removed, or a new
   *   one precedes an applied one.
   * - `Timeout` if another caller is still migrating (`TIMEOUT`).
   * - Other kinds if a migration fails. Earlier ones stay applied, and retrying is safe.
   * @example
   * ```ts
   * const { applied } = await node.migrate([
   *   { version: 1, name: "notes", sql: "CREATE TABLE note(id INTEGER PRIMARY KEY)" },
   *   { version: 2, name: "body", sql: "ALTER TABLE note ADD COLUMN body TEXT" },
   * ]);
   * ```
   */
  async migrate(
    migrations: string | URL | readonly Migration[],
    options?: MigrateOptions,
  ): Promise<MigrationReport> {
    return migrate(this.#native, this.#dates, migrations, options);
  }

  /**
   * Returns a handle whose SQL, live queries, feeds, keys, migrations and backups use the database
   * `name`. Its other methods act on the node. It is cheap, needs no `close`, and works until the
   * node is closed. See docs/databases.md.
   *
   * @throws {@link QuorumliteError} `Config` if there is none (`CONFIG_DATABASE_UNKNOWN`).
   * @example
   * ```ts
   * await node.createDatabase("users/ann");
   * const ann = await node.database("users/ann");
   * await ann.execute("CREATE TABLE note(text TEXT)");
   * ```
   */
  async database(name: string, options?: SignalOptions): Promise<Node> {
    check.text(name, "name");
    const signal = check.signalOption(options, "database");
    return this.#wrap(await call(signal, (cancel) => native.database(this.#native, name, cancel)));
  }

  /**
   * Creates a database on all nodes, and returns a handle on it, as `database` does.
   *
   * @param name 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
   * @throws {@link QuorumliteError}
   * - `Config` if it exists (`CONFIG_EXISTS`), or the name is invalid
   *   (`CONFIG_INVALID`).
   * - Other kinds if a migration fails. Nothing is created.
   */
  async createDatabase(name: string, options?: CreateDatabaseOptions): Promise<Node> {
    const o = check.options(options, "createDatabase", ["migrations", "signal"]);
    const folder = check.optional(o.migrations, "migrations", check.path);
    const created = await call(check.signal(o.signal), (cancel) =>
      native.createDatabase(this.#native, check.text(name, "name"), folder, cancel),
    );
    return this.#wrap(created);
  }

  #wrap(handle: NativeNode): Node {
    const database = make(handle, this.#dates);
    database.#opened = this.#opened;
    chosenConsistency.set(handle, chosenConsistency.get(this.#native));
    return database;
  }

  /**
   * Applies a folder of migrations to all databases that match `pattern`, and returns how many had
   * pending ones. After a crash or an error, calling this again continues with those that are left.
   *
   * @param pattern Such as `users/*`. A `*` stands for any text, and never matches `main`.
   * @throws {@link QuorumliteError} As for `migrate`. If a database fails, the others are still
   * migrated, and the error then names the first one.
   */
  async migrateDatabases(
    pattern: string,
    migrations: string | URL,
    options?: MigrateDatabasesOptions,
  ): Promise<number> {
    const folder = check.path(migrations, "migrations");
    return migrateDatabases(this.#native, check.text(pattern, "pattern"), folder, options);
  }

  /** Returns this node's metrics in the Prometheus text format, without waiting. */
  metricsText(): string {
    return unwrap(this.#native.metricsText());
  }

  /**
   * Sets the number of voters (3, 5, 7 or 9) that the cluster maintains automatically; `null` turns
   * this off. Additional members are learners; one of them replaces an unreachable voter until that
   * voter returns.
   *
   * @throws {@link QuorumliteError} `Config` if the values are invalid (`CONFIG_QUORUM`).
   */
  async keepVoters(voters: number | null, options?: VoterOptions): Promise<void> {
    const count = check.optional(voters, "voters", check.count);
    const names = ["replaceAfterMs", "removeAfterMs", "timeoutMs", "signal"] as const;
    const o = check.options(options, "keepVoters", names);
    const replaceAfter = check.duration(o.replaceAfterMs, "replaceAfterMs");
    const removeAfter = check.duration(o.removeAfterMs, "removeAfterMs");
    const timeout = check.duration(o.timeoutMs, "timeoutMs");
    await call(check.signal(o.signal), (cancel) =>
      this.#native.keepVoters(count, { replaceAfter, removeAfter, timeout }, cancel),
    );
  }

  /**
   * Stops the node and releases its directory. Further calls wait for the same shutdown. Handles
   * from other calls to `open` keep working.
   *
   * @throws {@link QuorumliteError} `TIMEOUT_MAYBE_APPLIED` if the node closed before its queued writes
   * finished.
   */
  close(): Promise<void> {
    this.#closing ??= (async () => void unwrap(await this.#native.close()))();
    return this.#closing;
  }

  /** Whether `close` was called on this handle. */
  get closed(): boolean {
    return this.#closing !== undefined;
  }

  /** Whether this process runs the node, as opposed to calling the process that does. */
  get isOwner(): boolean {
    return this.#native.isOwner();
  }

  /** Closes: `await using node = await open(dir)`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  static {
    // Not declared as a method, because users would then need @types/node.
    const value = function (this: Node, _depth: number, options: InspectOptions) {
      const status = this.#native.status().value;
      if (status === undefined) return "Node { closed: true }";
      const { nodeId, address, state, leaderId, appliedIndex, members } = status;
      const shown = { nodeId, address, state, leaderId, appliedIndex, members: members.length };
      return `Node ${inspect(shown, options)}`;
    };
    Object.defineProperty(this.prototype, inspect.custom, { value });
  }
}
