/** `Database`, compatible with better-sqlite3. */

import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { describe } from "../arguments.js";
import { Connection, cannotOpen } from "../blocking/connection.js";
import { backup, deserialize, serialize } from "../blocking/image.js";
import { datesOption } from "../dates.js";
import { Node } from "../node.js";
import type { Bytes } from "../types.js";
import { SqliteError, translate } from "./error.js";
import { aggregate, scalar } from "./functions.js";
import { State } from "./state.js";
import { type Statement, prepare } from "./statement.js";
import { transaction } from "./transaction.js";
import type {
  AggregateOptions,
  BackupMetadata,
  BackupOptions,
  Options,
  RegistrationOptions,
  Transaction,
} from "./types.js";
import * as check from "./values.js";

/** A directory, `":memory:"`, the bytes of `serialize()`, or an open node. */
export type Source = string | Uint8Array | Node | null | undefined;

function isMemory(name: string): boolean {
  return name === "" || name === ":memory:";
}

function checkParent(path: string): void {
  if (existsSync(dirname(path))) return;
  throw new TypeError(
    `Cannot open database because the directory does not exist: ${dirname(path)}`,
  );
}

function busyTimeout(o: Record<string, unknown>): number {
  const ms = "timeout" in o ? o.timeout : 5000;
  if (typeof ms !== "number" || !Number.isInteger(ms) || ms < 0) {
    throw new TypeError("the option timeout must be a whole number of milliseconds");
  }
  if (ms > 0x7fff_ffff) throw new RangeError("the option timeout must be less than 2 ** 31");
  return ms;
}

function checkMain(o: Record<string, unknown>): void {
  const name = "attached" in o ? check.string(o.attached, "the option attached") : "main";
  if (name !== "main") throw new SqliteError(`unknown database ${name}`, "SQLITE_ERROR");
}

/**
 * A blocking connection to a node. A read takes microseconds; a write waits until a majority has it
 * on disk. Connections to one directory share a node, also across workers and processes.
 */
export class Database {
  /** The directory as it was given; empty for a node that was open. */
  readonly name: string;
  /** Whether the database is in memory. */
  readonly memory: boolean;
  readonly readonly: boolean;
  readonly #state: State;

  constructor(source?: Source, options?: Options) {
    const isImage = source instanceof Uint8Array;
    const isNode = source instanceof Node;
    this.name = isNode ? "" : isImage ? ":memory:" : check.string(source ?? "", "the path");
    const path = this.name.trim();
    this.memory = !isNode && isMemory(path);

    const o = check.options(options, "Database");
    if ("readOnly" in o) throw new TypeError("the option is spelled readonly, not readOnly");
    this.readonly = check.flag(o, "readonly");
    const mustExist = check.flag(o, "fileMustExist") || this.readonly;
    const timeout = busyTimeout(o);
    const mapped = { booleans: check.flag(o, "booleans"), dates: datesOption(o.dates) };
    const verbose = o.verbose ?? undefined;
    if (verbose !== undefined && typeof verbose !== "function") {
      throw new TypeError(`the option verbose must be a function, not ${describe(verbose)}`);
    }
    if (this.memory && this.readonly && !isImage) {
      throw new TypeError("a new database in memory cannot be readonly: it would stay empty");
    }
    if (!this.memory && !isNode) {
      checkParent(path);
      if (mustExist && !existsSync(path)) throw translate(cannotOpen(`there is no ${path}`));
    }

    const where = isNode ? source : this.memory ? ":memory:" : path;
    const connection = new Connection(where, o, this.readonly, translate);
    try {
      if (isImage) deserialize(connection, source);
      connection.script(
        `PRAGMA busy_timeout = ${timeout}; PRAGMA cache_size = -16000; ` +
          `PRAGMA query_only = ${Number(this.readonly)}`,
      );
    } catch (e) {
      connection.close();
      throw e;
    }
    this.#state = new State(connection, mapped, verbose as ((sql: string) => unknown) | undefined);
  }

  get open(): boolean {
    return this.#state.connection.isOpen;
  }

  get inTransaction(): boolean {
    return this.#state.connection.inTransaction;
  }

  /** Compiles one statement. `Parameters` and `Result` type it; nothing checks them. */
  prepare<Parameters extends unknown[] | {} = unknown[], Result = unknown>(
    sql: string,
  ): Statement<Parameters extends unknown[] ? Parameters : [Parameters], Result> {
    return prepare(this, this.#state, check.string(sql, "sql")) as Statement<any, Result>;
  }

  /**
   * Wraps `work` in a transaction that commits on return and rolls back on an exception. It is not
   * retried: after `SQLITE_BUSY` or `SQLITE_BUSY_SNAPSHOT`, nothing is applied.
   */
  transaction<F extends (...args: any[]) => unknown>(work: F): Transaction<F> {
    if (typeof work !== "function") {
      throw new TypeError(`transaction takes a function, not ${describe(work)}`);
    }
    this.#state.checkMayRead();
    return transaction(this, this.#state, work) as Transaction<F>;
  }

  /** Runs a script's statements in order until one fails. Outside a transaction, each commits separately. */
  exec(sql: string): this {
    check.string(sql, "sql");
    this.#state.checkMayWrite();
    this.#state.connection.script(sql, this.#state.log);
    return this;
  }

  /** The rows of `PRAGMA text`; with `simple`, the first value. */
  pragma(text: string, options?: { simple?: boolean }): unknown {
    const sql = `PRAGMA ${check.string(text, "the PRAGMA")}`;
    const simple = check.flag(check.options(options, "pragma"), "simple");
    this.#state.checkMayWrite();
    const statement = prepare(this, this.#state, sql, true);
    return simple ? statement.pluck().get() : statement.all();
  }

  /** The rows of `EXPLAIN sql`, whose parameters need no values. */
  explain(sql: string): unknown[] {
    return prepare(this, this.#state, `EXPLAIN ${check.string(sql, "sql")}`, true).all();
  }

  /** Registers a user-defined function on this connection. SQLite's own functions cannot be overridden. */
  function(name: string, compute: (...values: any[]) => unknown): this;
  function(
    name: string,
    options: RegistrationOptions,
    compute: (...values: any[]) => unknown,
  ): this;
  function(name: string, ...rest: unknown[]): this {
    const defined = scalar(name, rest, this.#state.safeIntegers);
    this.#checkExclusive();
    this.#state.connection.define(defined);
    return this;
  }

  /** Defines an aggregate or window function, likewise. */
  aggregate<T>(name: string, options: AggregateOptions<T>): this {
    const defined = aggregate(name, options, this.#state.safeIntegers);
    this.#checkExclusive();
    this.#state.connection.define(defined);
    return this;
  }

  /** Not supported: throws. */
  table(_name: string, _definition: unknown): never {
    throw new TypeError(
      "Quorumlite does not support user-defined virtual tables: pass the rows as JSON to json_each(?)",
    );
  }

  /**
   * Loads an SQLite extension, whose functions and collations this connection's reads can use.
   * sqlite-vec is built in and also works in writes, so loading it does nothing.
   */
  loadExtension(path: string, entryPoint?: string): this {
    check.string(path, "the path");
    if (arguments.length > 1) check.string(entryPoint, "the entry point");
    this.#checkExclusive();
    this.#state.connection.loadExtension(path, entryPoint);
    return this;
  }

  /** Writes an online backup of the committed data to a standard SQLite file. */
  async backup(destination: string, options?: BackupOptions): Promise<BackupMetadata> {
    const path = check.string(destination, "the destination").trim();
    if (isMemory(path)) throw new TypeError("the destination of a backup must be a file");
    const o = check.options(options, "backup");
    checkMain(o);
    const progress = o.progress ?? undefined;
    if (progress !== undefined && typeof progress !== "function") {
      throw new TypeError(`the option progress must be a function, not ${describe(progress)}`);
    }
    checkParent(path);
    this.#state.checkOpen();
    const onProgress = (pages: number) => {
      const next: unknown = progress?.({ totalPages: pages, remainingPages: pages });
      if (next !== undefined && (typeof next !== "number" || Number.isNaN(next))) {
        throw new TypeError(`progress must return a number or nothing, not ${describe(next)}`);
      }
    };
    const totalPages = await backup(this.#state.connection, path, progress && onProgress);
    return { totalPages, remainingPages: 0 };
  }

  /** Returns the committed data as the bytes of a standard SQLite file. */
  serialize(options?: { attached?: string }): Bytes {
    checkMain(check.options(options, "serialize"));
    this.#checkExclusive();
    return serialize(this.#state.connection);
  }

  /** Integers are returned as `bigint` from the statements and functions that are made from now on. */
  defaultSafeIntegers(...on: [on?: boolean]): this {
    this.#state.safeIntegers = check.toggle(on);
    return this;
  }

  /** Allows writes while an iterator is open, which does not see them. */
  unsafeMode(...on: [on?: boolean]): this {
    this.#state.unsafe = check.toggle(on);
    return this;
  }

  /** Rolls back any open transaction, and closes the node if this was its last handle. Further calls do nothing. */
  close(): this {
    if (this.open) this.#checkExclusive();
    this.#state.connection.close();
    return this;
  }

  /** Closes: `using db = new Database(dir)`. */
  [Symbol.dispose](): void {
    this.close();
  }

  #checkExclusive(): void {
    this.#state.checkMayRead();
    this.#state.checkNoIterators();
  }
}
