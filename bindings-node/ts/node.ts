/** `open` and `Node`: the entry point of the public API, and the calls that concern the cluster. */

import { type InspectOptions, inspect } from "node:util";
import * as check from "./arguments.js";
import { type Context, MADE_BY_OPEN } from "./context.js";
import { Database } from "./database.js";
import { registerNames } from "./errors.js";
import { type EventStream, toEvents } from "./events.js";
import { NodeVerbs } from "./generated/node-verbs.js";
import * as locks from "./lock.js";
import type { Lock, LockOptions } from "./lock.js";
import { startDefaultLogging } from "./logging.js";
import {
  type CreateDatabaseOptions,
  type MigrateDatabasesOptions,
  type Migrations,
  createDatabase,
  migrateDatabases,
} from "./migration.js";
import { type NativeNode, native } from "./native.js";
import { call, hasFailed, unwrap } from "./outcome.js";
import type {
  LockHolder,
  OpenOptions,
  SignalOptions,
  StatementEvent,
  Status,
  VoterOptions,
} from "./types.js";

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
 * const member = await open("data/n1", { listen: peers[0], peers, secret: process.env.DB_SECRET });
 * ```
 */
export async function open(dir: string | URL, options?: OpenOptions): Promise<Node> {
  const { native: checked, dates, signal } = check.openOptions(dir, options);
  startDefaultLogging();
  const opened = await call(
    signal,
    (cancel) => native.open(checked, cancel),
    (late) => void late.close(),
  );
  return new Node(MADE_BY_OPEN, { native: opened, database: opened.name, dates, hook: {} });
}

/**
 * A cluster member or standalone database in this process, created by `open`.
 *
 * It has the calls that concern the cluster. It is also the `Database` that it was opened with,
 * which is `main` by default, and the notes on that class apply to all its calls.
 */
export class Node extends NodeVerbs {
  readonly #context: Context;
  readonly #native: NativeNode;
  #closing: Promise<void> | undefined;

  static {
    registerNames([this.prototype, NodeVerbs.prototype].flatMap(Object.getOwnPropertyNames));
  }

  /** @internal */
  constructor(token: symbol, context: Context) {
    super(token, context);
    this.#context = context;
    this.#native = context.native;
  }

  /**
   * Returns the database `name`, which works until the node is closed. See
   * docs/guides/databases.md.
   *
   * @throws {@link QuorumliteError} `Config` if there is none (`CONFIG_DATABASE_UNKNOWN`).
   * @example
   * ```ts
   * await node.createDatabase("users/ann");
   * const ann = await node.database("users/ann");
   * await ann.execute("CREATE TABLE note(text TEXT)");
   * ```
   */
  async database(name: string, options?: SignalOptions): Promise<Database> {
    check.text(name, "name");
    const signal = check.signalOption(options, "database");
    const found = await call(signal, (cancel) => native.database(this.#native, name, cancel));
    return new Database(MADE_BY_OPEN, { ...this.#context, native: found, database: name }, this);
  }

  /**
   * Creates a database on all nodes, and returns it.
   *
   * @param name 1 to 200 bytes that would be a valid relative path, such as `users/ann`.
   * @throws {@link QuorumliteError}
   * - `Config` if it exists (`CONFIG_EXISTS`), or the name is invalid
   *   (`CONFIG_INVALID`).
   * - Other kinds if a migration fails. Nothing is created.
   */
  async createDatabase(name: string, options?: CreateDatabaseOptions): Promise<Database> {
    await createDatabase(this.#context, check.text(name, "name"), options);
    return this.database(name);
  }

  /**
   * Applies migrations to all databases that match `pattern`, and returns how many had pending
   * ones. After a crash or an error, calling this again continues with those that are left.
   *
   * @param pattern Such as `users/*`. A `*` stands for any text, and never matches `main`.
   * @param migrations As for `migrate`. A function finds the name in `tx.database`.
   * @throws {@link QuorumliteError} As for `migrate`. If a database fails, the others are still
   * migrated, and the error then names the first one.
   */
  async migrateDatabases(
    pattern: string,
    migrations: Migrations,
    options?: MigrateDatabasesOptions,
  ): Promise<number> {
    return migrateDatabases(this.#context, check.text(pattern, "pattern"), migrations, options);
  }

  /**
   * Calls `hook` after each statement, batch, script and commit, or stops with `null`. It covers
   * this handle with its databases, transactions and sessions, and so Kysely, Drizzle and Prisma.
   * It replaces any earlier hook, and runs in the caller's asynchronous context. Its exceptions
   * become warnings. See docs/guides/queries.md#tracing-statements.
   *
   * @example
   * ```ts
   * node.onStatement(({ sql, durationMs }) => console.log(sql, durationMs));
   * ```
   */
  onStatement(hook: ((event: StatementEvent) => void) | null): void {
    if (hook !== null && typeof hook !== "function") {
      throw new TypeError(`onStatement takes a function or null, not ${check.describe(hook)}`);
    }
    this.#context.hook.current = hook ?? undefined;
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

  /** Whether `close` was called on this handle, or `signOut` has closed it. */
  get closed(): boolean {
    return this.#closing !== undefined || this.#native.isClosed();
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
      const status = this.#native.status();
      if (hasFailed(status)) return "Node { closed: true }";
      const { nodeId, address, state, leaderId, appliedIndex, members } = status;
      const shown = { nodeId, address, state, leaderId, appliedIndex, members: members.length };
      return `Node ${inspect(shown, options)}`;
    };
    Object.defineProperty(this.prototype, inspect.custom, { value });
  }
}
