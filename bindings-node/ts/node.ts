/** `open` and `Node`: the public API. */

import { type InspectOptions, inspect } from "node:util";
import * as check from "./arguments.js";
import { perhapsAtOnce } from "./at-once.js";
import { backup, upload } from "./backup.js";
import { registerNames } from "./errors.js";
import { type EventStream, toEvents } from "./events.js";
import * as locks from "./lock.js";
import type { Lock, LockHolder, LockOptions } from "./lock.js";
import { type MigrateOptions, type Migration, type MigrationReport, migrate } from "./migration.js";
import { type AdminArguments, type NativeNode, native } from "./native.js";
import { call, unwrap } from "./outcome.js";
import { type QueuedWrite, toQueuedWrite } from "./queue.js";
import { toResult, toRows, toRowsNow } from "./rows.js";
import { type Session, toSession } from "./session.js";
import { type RowStream, toStream } from "./stream.js";
import { type Transaction, runTransaction } from "./transaction.js";
import type {
  BackupOptions,
  BackupSummary,
  BackupTarget,
  Bindable,
  Dates,
  CallOptions,
  ContentHash,
  ExecuteResult,
  Member,
  MemberOptions,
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
  VoidOptions,
  VoterOptions,
  WriteOptions,
} from "./types.js";

// Only this module can make a Node.
const MADE_BY_OPEN = Symbol("made by open");
let make: (opened: NativeNode, dates: Dates | undefined) => Node;

/** The native half, for the synchronous drivers. */
export let nativeOf: (node: Node) => NativeNode;

function callOptions(options: unknown, name: string) {
  const o = check.options(options, name, ["timeoutMs", "signal"]);
  return { timeout: check.duration(o.timeoutMs, "timeoutMs"), signal: check.signal(o.signal) };
}

function writeOptions(options: unknown, name: string) {
  const o = check.options(options, name, ["timeoutMs", "key", "signal"]);
  return {
    timeout: check.duration(o.timeoutMs, "timeoutMs"),
    key: check.optional(o.key, "key", check.text),
    signal: check.signal(o.signal),
  };
}

function memberOptions(options: unknown, name: string) {
  const o = check.options(options, name, ["force", "timeoutMs", "signal"]);
  return {
    force: check.optional(o.force, "force", check.boolean) ?? false,
    timeout: check.duration(o.timeoutMs, "timeoutMs"),
    signal: check.signal(o.signal),
  };
}

const READ_OPTIONS = ["consistency", "maxStalenessMs", "timeoutMs", "signal"] as const;

function readOptions(o: { readonly [name in (typeof READ_OPTIONS)[number]]?: unknown }) {
  return {
    consistency: check.optional(o.consistency, "consistency", check.text),
    maxStaleness: check.duration(o.maxStalenessMs, "maxStalenessMs"),
    timeout: check.duration(o.timeoutMs, "timeoutMs"),
  };
}

const TRANSACTION_OPTIONS = [
  "retries",
  "readOnly",
  "mode",
  "consistency",
  "timeoutMs",
  "idleTimeoutMs",
  "totalTimeoutMs",
  "key",
  "signal",
] as const;

function signalOption(options: unknown, name: string) {
  return check.signal(check.options(options, name, ["signal"]).signal);
}

/**
 * Opens a node in the data directory `dir`, which is created if it does not exist. Without `listen`
 * it is standalone: a replicated log of one, and no network at all. Opening a directory that is open
 * in this process already gives another handle on the same node.
 *
 * While the node is open, another SQLite (`node:sqlite`, `better-sqlite3`) finds the database file inside
 * the directory locked and leaves it alone: read through the node.
 *
 * An open node does not keep the process alive; a call that is waited for does, until its timeout.
 */
export async function open(dir: string | URL, options?: OpenOptions): Promise<Node> {
  const { native: checked, dates, signal } = check.openOptions(dir, options);
  const opened = await call(
    signal,
    (cancel) => native.open(checked, cancel),
    (late) => void late.close(),
  );
  return make(opened, dates);
}

/**
 * A member of a cluster, or a standalone database, inside this process; made by `open`.
 *
 * A call that is aborted, or that times out, is abandoned, not undone: **aborted does not mean not
 * written**.
 */
export class Node {
  readonly #native: NativeNode;
  readonly #dates: Dates | undefined;
  #closing: Promise<void> | undefined;

  static {
    make = (opened, dates) => new Node(MADE_BY_OPEN, opened, dates);
    nativeOf = (node) => node.#native;
    registerNames(Object.getOwnPropertyNames(this.prototype));
  }

  private constructor(token: symbol, opened: NativeNode, dates: Dates | undefined) {
    if (token !== MADE_BY_OPEN) {
      throw new TypeError("a Node is made by open(dir, options)");
    }
    this.#native = opened;
    this.#dates = dates;
  }

  /**
   * Runs one write on the cluster, from whichever node, and waits until it is committed. It is
   * retried through a change of leader within the timeout, and never applied twice.
   */
  async execute<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: WriteOptions,
  ): Promise<ExecuteResult<R>> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const { timeout, key, signal } = writeOptions(options, "execute");
    return toResult<R>(
      await call(signal, (cancel) => this.#native.execute(statement, bound, timeout, key, cancel)),
    );
  }

  /** Runs several statements as one write, all or nothing, with a result for each. */
  async executeBatch(
    statements: Iterable<Statement> & object,
    options?: WriteOptions,
  ): Promise<ExecuteResult[]> {
    const { sqls, params } = check.statements(statements, this.#dates);
    const { timeout, key, signal } = writeOptions(options, "executeBatch");
    const results = await call(signal, (cancel) =>
      this.#native.executeBatch(sqls, params, timeout, key, cancel),
    );
    return Promise.all(results.map((r) => toResult<Row>(r)));
  }

  /**
   * Takes a write into a queue, and resolves at once; `wait()` of what it gives has the result. Queued writes
   * go together, hundreds at a time, yet each for itself: one that fails takes no other with it. Each is
   * applied exactly once, in the order of the calls, and tried until it is. A failure that nobody waits for is
   * only logged.
   *
   * The queue is in memory: what was not sent is lost with the process; `close` writes what is in it, within 5
   * seconds. With 16,384 writes or 16 MiB in it this waits until there is room, for `timeoutMs` at most (`Busy`).
   */
  async enqueue<P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: WriteOptions,
  ): Promise<QueuedWrite> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const { timeout, key, signal } = writeOptions(options, "enqueue");
    return toQueuedWrite(
      await call(signal, (cancel) => this.#native.enqueue(statement, bound, timeout, key, cancel)),
    );
  }

  /** Waits until all writes that were enqueued before have their results, whatever these are. */
  async flush(options?: CallOptions): Promise<void> {
    const { timeout, signal } = callOptions(options, "flush");
    await call(signal, (cancel) => this.#native.flush(timeout, cancel));
  }

  /**
   * Reads. Aborted, the read ends at once, here or on the leader. One that takes microseconds is answered on this thread,
   * and the rows of a large result are made piece by piece: neither holds the event loop up for long.
   */
  async query<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: QueryOptions,
  ): Promise<Rows<R>> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const o = check.options(options, "query", READ_OPTIONS);
    const given = options ? readOptions(o) : undefined;
    const rows = await call(check.signal(o.signal), (cancel) =>
      perhapsAtOnce((may) =>
        this.#native.query(statement, bound, given, may && !this.closed, cancel),
      ),
    );
    return toRows<R>(rows);
  }

  /**
   * Reads, and gives the rows themselves: the event loop stands still until then. That is microseconds for a small read of
   * this node's copy, and up to `timeoutMs` for one that takes long or has to wait for other nodes.
   */
  queryNow<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: Omit<QueryOptions, "signal">,
  ): Rows<R> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const names = ["consistency", "maxStalenessMs", "timeoutMs"] as const;
    const given =
      options === undefined ? undefined : readOptions(check.options(options, "queryNow", names));
    return toRowsNow<R>(unwrap(this.#native.queryNow(statement, bound, given)));
  }

  /**
   * Reads a result of any size, row by row, all from one state of the database, in bounded memory:
   * `for await (const row of await node.queryStream(sql))`. `timeoutMs` is for each look for more rows.
   */
  async queryStream<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: StreamOptions,
  ): Promise<RowStream<R>> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const o = check.options(options, "queryStream", [...READ_OPTIONS, "idleTimeoutMs"]);
    const given = {
      ...readOptions(o),
      idleTimeout: check.duration(o.idleTimeoutMs, "idleTimeoutMs"),
    };
    const signal = check.signal(o.signal);
    const opened = await call(
      signal,
      (cancel) => this.#native.queryStream(statement, bound, given, cancel),
      (late) => late.close(),
    );
    return toStream<R>(opened, signal);
  }

  /**
   * Runs `work` in a transaction that reads, decides and writes, commits it, and gives what `work` gave:
   *
   *     const left = await node.transaction(async (tx) => {
   *       const [{ balance }] = await tx.query("SELECT balance FROM account WHERE id = 1");
   *       await tx.execute("UPDATE account SET balance = ? WHERE id = 1", [balance - 30]);
   *       return balance - 30;
   *     });
   *
   * **`work` may run more than once**: where others came first with something that it should have seen,
   * all of it runs again. So it should do nothing outside of the transaction that must not be repeated.
   * What it throws rolls back, and is thrown on.
   */
  async transaction<T>(
    work: (tx: Transaction) => T | PromiseLike<T>,
    options?: TransactionOptions,
  ): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError(`transaction takes a function, not ${check.describe(work)}`);
    }
    const o = check.options(options, "transaction", TRANSACTION_OPTIONS);
    const given = {
      retries: check.optional(o.retries, "retries", check.count),
      readOnly: check.optional(o.readOnly, "readOnly", check.boolean),
      mode: check.optional(o.mode, "mode", check.text),
      consistency: check.optional(o.consistency, "consistency", check.text),
      timeout: check.duration(o.timeoutMs, "timeoutMs"),
      idleTimeout: check.duration(o.idleTimeoutMs, "idleTimeoutMs"),
      totalTimeout: check.duration(o.totalTimeoutMs, "totalTimeoutMs"),
      key: check.optional(o.key, "key", check.text),
    };
    return runTransaction(
      unwrap(this.#native.attempts(given)),
      work,
      this.#dates,
      check.signal(o.signal),
    );
  }

  /**
   * Opens a session, in which BEGIN, COMMIT and their like are statements, for tools that were written for
   * SQLite. There may be any number of them. In an application, `transaction` is simpler.
   */
  session(options?: SessionOptions): Session {
    const names = [
      "consistency",
      "timeoutMs",
      "idleTimeoutMs",
      "totalTimeoutMs",
      "after",
      "lossyText",
    ] as const;
    const o = check.options(options, "session", names);
    const given = {
      consistency: check.optional(o.consistency, "consistency", check.text),
      timeout: check.duration(o.timeoutMs, "timeoutMs"),
      idleTimeout: check.duration(o.idleTimeoutMs, "idleTimeoutMs"),
      totalTimeout: check.duration(o.totalTimeoutMs, "totalTimeoutMs"),
      after: check.optional(o.after, "after", check.logIndex),
      lossyText: check.optional(o.lossyText, "lossyText", check.boolean),
    };
    return toSession(unwrap(this.#native.session(given)), this.#dates);
  }

  /**
   * Runs many statements in one text, such as what `.dump` of the `sqlite3` shell writes. Without a BEGIN and COMMIT
   * of its own it is one transaction, all or nothing. One of more than 16 MB or 100,000 statements goes in pieces,
   * each all or nothing. An error names the line. `timeoutMs` is for each write, 60 seconds by default.
   */
  async executeScript(script: string, options?: CallOptions): Promise<ScriptSummary> {
    const text = check.text(script, "script");
    const { timeout, signal } = callOptions(options, "executeScript");
    return call(signal, (cancel) => this.#native.executeScript(text, timeout, cancel));
  }

  /** Runs a script from a file of any size; `SCRIPT_READ` where it cannot be read. */
  async executeScriptFile(path: string | URL, options?: CallOptions): Promise<ScriptSummary> {
    const file = check.path(path, "path");
    const { timeout, signal } = callOptions(options, "executeScriptFile");
    return call(signal, (cancel) => this.#native.executeScriptFile(file, timeout, cancel));
  }

  /**
   * Writes the database of this node into a file that everything opens that knows SQLite, while everything goes on. It
   * is of one state, with all that was written and read here before. Under its name it is there complete and checked,
   * or not at all.
   *
   * A stream gets its first byte when all are checked, and is not ended; the data directory needs room for the backup then.
   */
  async backup(path: string | URL | BackupTarget, options?: BackupOptions): Promise<BackupSummary> {
    return backup(this.#native, path, options);
  }

  /**
   * Replaces the whole content of the database, on all nodes, by that of an SQLite file: a backup, or a database that was
   * never replicated. Everybody reads and writes the old content until then; what the file has that cannot be replicated
   * is refused before anything changes. It may be compressed with gzip. A stream is read to its end first.
   */
  async load(
    path: string | URL | AsyncIterable<Uint8Array>,
    options?: SignalOptions,
  ): Promise<BackupSummary> {
    const signal = signalOption(options, "load");
    if (typeof path === "object" && path !== null && Symbol.asyncIterator in path) {
      return upload(this.#native, path, signal);
    }
    const file = check.path(path, "path");
    return call(signal, (cancel) => this.#native.load(file, cancel));
  }

  /** Tells what this node knows about itself and its cluster; never waits. */
  status(): Status {
    return unwrap(this.#native.status());
  }

  /**
   * Follows who leads, who joins and leaves, who does not answer, and what is wrong:
   * `for await (const event of node.events())`. It begins with who leads, if somebody does, and with what is
   * wrong now, and ends when the node is closed.
   */
  events(): EventStream {
    return toEvents(unwrap(this.#native.events()));
  }

  /**
   * Takes the lock `name`, of which there is one in the whole cluster, and waits while somebody else has it
   * (`TIMEOUT_LOCK`): `await using lock = await node.lock("report")`. It is not reentrant.
   */
  async lock(name: string, options?: LockOptions): Promise<Lock> {
    return (await locks.takeLock(this.#native, name, options, true)) as Lock;
  }

  /** As `lock`, but gives null where somebody else has it. */
  async tryLock(name: string, options?: LockOptions): Promise<Lock | null> {
    return locks.takeLock(this.#native, name, options, false);
  }

  /** Takes a lock, hands it to `work`, and releases it however that ends; `LOCK_LOST` where it was lost before. */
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

  /** Tells who holds a lock, as fresh as a read; null where nobody does. */
  async lockHolder(name: string, options?: SignalOptions): Promise<LockHolder | null> {
    return locks.lockHolder(this.#native, name, signalOption(options, "lockHolder"));
  }

  /** Gives that, and then each change, until the node is closed. One who comes and goes quickly may be left out. */
  watchLock(name: string, options?: SignalOptions): AsyncGenerator<LockHolder | null, void> {
    return locks.watchLock(this.#native, name, signalOption(options, "watchLock"));
  }

  /**
   * Applies those of `migrations` (a list, or a folder with files like `0001_people.sql`) that the database has not
   * been through, each all or nothing and once in the whole cluster, however many call this at the same time. When it
   * resolves, this node reads the new schema.
   */
  async migrate(
    migrations: string | URL | readonly Migration[],
    options?: MigrateOptions,
  ): Promise<MigrationReport> {
    return migrate(this.#native, this.#dates, migrations, options);
  }

  /** Gives the figures of this node in Prometheus's text format; never waits. */
  metricsText(): string {
    return unwrap(this.#native.metricsText());
  }

  /** Lists the members of the cluster, each asked whether it answers. */
  async members(options?: SignalOptions): Promise<Member[]> {
    const signal = signalOption(options, "members");
    return call(signal, (cancel) => this.#native.members(cancel));
  }

  /** Waits until some node leads, and returns its id. */
  async waitForLeader(options?: CallOptions): Promise<string> {
    const { timeout, signal } = callOptions(options, "waitForLeader");
    return call(signal, (cancel) => this.#native.waitForLeader(timeout, cancel));
  }

  /** Hands leadership to another voter, and returns when it leads. */
  async transferLeadership(nodeId: string, options?: CallOptions): Promise<void> {
    check.text(nodeId, "nodeId");
    await this.#admin("transfer_leadership", {
      nodeId,
      ...callOptions(options, "transferLeadership"),
    });
  }

  /** Gives a learner a vote, once it has caught up. */
  async promote(nodeId: string, options?: CallOptions): Promise<void> {
    check.text(nodeId, "nodeId");
    await this.#admin("promote", { nodeId, ...callOptions(options, "promote") });
  }

  /** Makes a voter a learner, until it is promoted again. */
  async demote(nodeId: string, options?: MemberOptions): Promise<void> {
    check.text(nodeId, "nodeId");
    await this.#admin("demote", { nodeId, ...memberOptions(options, "demote") });
  }

  /**
   * Removes a member from the cluster. It keeps its data and says `NOT_A_MEMBER` from then on: close it.
   * Opened with `join` it joins again.
   */
  async removeMember(nodeId: string, options?: MemberOptions): Promise<void> {
    check.text(nodeId, "nodeId");
    await this.#admin("remove_member", { nodeId, ...memberOptions(options, "removeMember") });
  }

  /** Removes this node from its cluster; then close it. */
  async leave(options?: MemberOptions): Promise<void> {
    await this.#admin("leave", memberOptions(options, "leave"));
  }

  /**
   * Has the cluster keep so many voters by itself (3, 5, 7 or 9), or with `null` no longer: a setting of
   * the cluster, the same on all nodes. Members beyond that number are learners; one of them votes in
   * place of a voter that is away, until that is back.
   */
  async keepVoters(voters: number | null, options?: VoterOptions): Promise<void> {
    const count = check.optional(voters, "voters", check.count);
    const names = ["replaceAfterMs", "removeAfterMs", "timeoutMs", "signal"] as const;
    const o = check.options(options, "keepVoters", names);
    const replaceAfter = check.duration(o.replaceAfterMs, "replaceAfterMs");
    const removeAfter = check.duration(o.removeAfterMs, "removeAfterMs");
    const timeout = check.duration(o.timeoutMs, "timeoutMs");
    await call(check.signal(o.signal), (cancel) =>
      this.#native.keepVoters(count, replaceAfter, removeAfter, timeout, cancel),
    );
  }

  /**
   * Takes back, on all nodes, the commands at the log index of `status().halted`, which no node could
   * apply. `force` leaves out what the other members say that they have applied. Returns when this
   * node has gone on beyond it.
   */
  async voidCommand(index: number, options?: VoidOptions): Promise<void> {
    const at = check.logIndex(index, "index");
    await this.#admin("void_command", { index: at, ...memberOptions(options, "voidCommand") });
  }

  /** Tries the command before which this node has halted once more, on this node alone. */
  async retryApply(options?: CallOptions): Promise<void> {
    await this.#admin("retry_apply", callOptions(options, "retryApply"));
  }

  /** Lets `CURRENT_TIMESTAMP` go back to the leader's clock, which it was ahead of. */
  async resetClock(options?: CallOptions): Promise<void> {
    await this.#admin("reset_clock", callOptions(options, "resetClock"));
  }

  #admin(name: string, args: AdminArguments & { signal: AbortSignal | undefined }): Promise<null> {
    return call(args.signal, (cancel) => this.#native.admin(name, args, cancel));
  }

  /** Hashes the logical content of the local database: equal on nodes at the same index. */
  async contentHash(options?: SignalOptions): Promise<ContentHash> {
    const signal = signalOption(options, "contentHash");
    return call(signal, (cancel) => this.#native.contentHash(cancel));
  }

  /**
   * Stops the node and releases its directory. Closing again is harmless, and waits for the same
   * end. Another handle on the same directory, from another `open`, goes on working. Rejects with
   * `QUEUE_NOT_WRITTEN` where it is closed, but enqueued writes could not be written in time.
   */
  close(): Promise<void> {
    this.#closing ??= (async () => void unwrap(await this.#native.close()))();
    return this.#closing;
  }

  /** Whether `close` was called on this handle. */
  get closed(): boolean {
    return this.#closing !== undefined;
  }

  /** Closes: `await using node = await open(dir)`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  static {
    // Not as a method, which would need the types of Node.js in programs that use ours.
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
