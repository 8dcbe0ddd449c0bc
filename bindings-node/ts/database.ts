/** `Database`: the SQL calls of the public API. */

import * as check from "./arguments.js";
import { backup, upload } from "./backup.js";
import type { FeedOptions } from "./changes.js";
import type { Context } from "./context.js";
import { checkWrite } from "./enclosing.js";
import { registerNames } from "./errors.js";
import { type Feed, createFeed, openFeed } from "./feed.js";
import { DatabaseVerbs } from "./generated/database-verbs.js";
import {
  type MigrateOptions,
  type MigrationReport,
  type Migrations,
  migrate,
} from "./migration.js";
import { type NativeNode, type NativeStatements, native } from "./native.js";
import type { Node } from "./node.js";
import { type Outbox, outboxOf } from "./outbox.js";
import { call, unwrap } from "./outcome.js";
import { type QueuedWrite, toQueuedWrite } from "./queue.js";
import { toResult } from "./rows.js";
import { type Session, toSession } from "./session.js";
import { Statements } from "./statements.js";
import { type RowStream, toStream } from "./stream.js";
import type { SubscriptionOptions } from "./subscription.js";
import { type Transaction, runTransaction } from "./transaction.js";
import type {
  BackupOptions,
  BackupSummary,
  BackupTarget,
  Bindable,
  CallOptions,
  ExecuteResult,
  LoadOptions,
  QueryOptions,
  Row,
  Rows,
  ScriptSummary,
  SessionOptions,
  Sql,
  Statement,
  StreamOptions,
  TransactionOptions,
  Value,
  WriteOptions,
} from "./types.js";
import { type Watch, openWatch } from "./watch.js";

function queryOptions(options: unknown) {
  return options === undefined ? undefined : check.queryOptions(options, "query");
}

/**
 * One of a node's SQLite databases, from `node.database`. A `Node` is also its own database `main`.
 * It is cheap to get one for each request, and it needs no `close`.
 *
 * A write that is aborted or times out **may still be applied**. Any call that needs the cluster
 * may reject with a `QuorumliteError` of kind `Unavailable` or `Timeout`, and with `Closed` after
 * the node is closed. Invalid arguments cause a `TypeError` or `RangeError`, and an aborted `signal`
 * causes an `AbortError`. Timeouts are in milliseconds.
 */
export class Database extends DatabaseVerbs {
  readonly #context: Context;
  readonly #native: NativeNode;
  readonly #on: NativeStatements;
  readonly #sql: Statements;
  /** Garbage collection of the handle from `open` would close the node. */
  readonly #node: Node | undefined;

  static {
    registerNames([this.prototype, DatabaseVerbs.prototype].flatMap(Object.getOwnPropertyNames));
  }

  /** @internal */
  constructor(token: symbol, context: Context, node?: Node) {
    super(token, context);
    this.#context = context;
    this.#native = context.native;
    this.#on = context.native.statements();
    this.#sql = new Statements(this.#on, context, {
      admit: () => checkWrite(context.native),
    });
    this.#node = node;
  }

  /** The name of the database, such as `main` or `users/ann`. */
  get name(): string {
    return this.#context.database;
  }

  /** The node that has this database. */
  get node(): Node {
    return this.#node ?? (this as Database as Node);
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
   * - `Timeout` if the deadline passed. `maybeApplied` says whether the write may still be applied.
   *   Retrying with the same `key` is safe.
   * - `Config` if the key belongs to another write (`CONFIG_KEY_REUSED`), or if this is called
   *   within a transaction that holds the write lock (`CONFIG_DEADLOCK`).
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
    const o = options === undefined ? undefined : check.writeOptions(options, "execute");
    return this.#sql.execute(sql, params, o, toResult<R>);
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
    return this.#sql.executeBatch(
      statements,
      check.writeOptions(options, "executeBatch"),
      toResult<Row>,
    );
  }

  /**
   * Runs `sql` once with each of `rows` as its parameters, as one atomic write. The result has the
   * total of the changed rows, the last inserted rowid, and no rows.
   *
   * @throws {@link QuorumliteError} As for `executeBatch`.
   * @example
   * ```ts
   * await node.executeMany("INSERT INTO person(name) VALUES (?)", [["ann"], ["bob"]]);
   * ```
   */
  async executeMany<P extends object = object>(
    sql: string,
    rows: Iterable<Bindable<P>> & object,
    options?: WriteOptions,
  ): Promise<ExecuteResult> {
    return this.#sql.executeMany(
      sql,
      rows,
      check.writeOptions(options, "executeMany"),
      toResult<Row>,
    );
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
    const statement = check.statement(sql, params, this.#context.dates);
    const o = check.writeOptions(options, "enqueue");
    return toQueuedWrite(
      await call(o.signal, (cancel) => this.#native.enqueue(statement, o.native, cancel)),
    );
  }

  /** The durable outbox of the node's directory, for writes that must work offline. */
  get outbox(): Outbox {
    return outboxOf(this.#native, this.#context.dates);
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
    return this.#sql.query<R>(sql, params, queryOptions(options));
  }

  /**
   * Runs a query and returns its first row, or null if there is none. The query stops at that row.
   *
   * @throws {@link QuorumliteError} As for `query`.
   * @example
   * ```ts
   * const person = await node.queryOne<{ name: string }>("SELECT name FROM person WHERE id = ?", [1]);
   * ```
   */
  async queryOne<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: QueryOptions,
  ): Promise<R | null> {
    return this.#sql.queryOne<R>(sql, params, queryOptions(options));
  }

  /**
   * Runs a query and returns the first column of its first row, or null if there is no row.
   *
   * @throws {@link QuorumliteError} As for `query`.
   * @example
   * ```ts
   * const count = await node.queryValue<number>("SELECT count(*) FROM person");
   * ```
   */
  async queryValue<V extends Value = Value, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: QueryOptions,
  ): Promise<V | null> {
    return this.#sql.queryValue<V>(sql, params, queryOptions(options));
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
    const o = options === undefined ? undefined : check.querySyncOptions(options, "querySync");
    return this.#sql.querySync(sql, params, o);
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
    const o = check.streamOptions(options, "queryStream");
    return toStream<R>(await this.#sql.queryStream(sql, params, o), o.signal);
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
    const statement = check.statement(sql, params, this.#context.dates);
    return openWatch<R>(this.#native, statement, check.signalOption(options, "watch"));
  }

  /**
   * Runs `work` in a transaction, commits, and returns its result.
   *
   * By default its first statement waits for the write lock, so pass `readOnly` if it only reads.
   * **`work` may run more than once**: it is retried after a failover, or a conflict in the
   * optimistic mode, so its other side effects must be safe to repeat. An exception rolls back and
   * is rethrown.
   *
   * @throws {@link QuorumliteError}
   * - `Conflict` if the last attempt also conflicted. Nothing was applied.
   * - `Timeout` if the deadline passed. `maybeApplied` says whether the commit may still be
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
    const o = check.transactionOptions(options);
    if (!o.readOnly) checkWrite(this.#native);
    const first = unwrap(native.begin(this.#on, o.readOnly, o.native));
    // Returning the promise itself would take two more turns of the microtask queue.
    return await runTransaction(first, o.readOnly, work, this.#context, o.signal);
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
    return toSession(unwrap(this.#native.session(o.native, busyTimeout)), this.#context);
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
    return this.#sql.run(text, [], () => {
      checkWrite(this.#native);
      return call(signal, (cancel) => this.#native.executeScript(text, { timeout }, cancel));
    });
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
    checkWrite(this.#native);
    return call(signal, (cancel) => this.#native.executeScriptFile(file, { timeout }, cancel));
  }

  /**
   * Writes an online backup: one snapshot that by default includes every acknowledged write. If the
   * node has several databases, call this on `node.database(name)`, also for `main`.
   * The file appears only once it is complete and verified.
   *
   * For a stream, the backup is first staged and verified in the data directory. The stream is not
   * ended.
   *
   * @throws {@link QuorumliteError}
   * - `Config` if the file exists without `overwrite`, or cannot be created.
   * - `Unavailable` without a majority, or if the disk is full or has failed (`BACKUP_FAILED`).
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
   * - `Config` if the file is unreadable or damaged, or has another key (`CONFIG_LOAD`).
   * - Other kinds as for `execute`.
   * @example
   * ```ts
   * await node.load("backup.db");
   * ```
   */
  async load(
    path: string | URL | AsyncIterable<Uint8Array>,
    options?: LoadOptions,
  ): Promise<BackupSummary> {
    const { key, signal } = check.loadOptions(options, "load");
    checkWrite(this.#native);
    let summary: BackupSummary;
    if (typeof path === "object" && path !== null && Symbol.asyncIterator in path) {
      summary = await upload(this.#native, path, key, signal);
    } else {
      const file = check.path(path, "path");
      summary = await call(signal, (cancel) => native.load(this.#native, file, key, cancel));
    }
    for (const warning of summary.warnings) process.emitWarning(warning, "QuorumliteWarning");
    return summary;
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
  async migrate(migrations: Migrations, options?: MigrateOptions): Promise<MigrationReport> {
    checkWrite(this.#native);
    return migrate(this.#context, migrations, options);
  }
}
