/** `Database`, compatible with sqlite3. */

import { EventEmitter } from "node:events";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { Connection, cannotOpen } from "../blocking/connection.js";
import type { ConnectionOptions } from "../blocking/options.js";
import { parseLocation } from "../blocking/redirected.js";
import { Node } from "../node.js";
import {
  MISUSE,
  OPEN_CREATE,
  OPEN_FULLMUTEX,
  OPEN_READWRITE,
  OPEN_SHAREDCACHE,
} from "./constants.js";
import { sqlError, translate } from "./errors.js";
import { Executor } from "./executor.js";
import { type Callback, Scheduler } from "./scheduler.js";
import { type Arguments, type RunResult, type Shared } from "./statement.js";
import { SHARED, SINGLE_USE, Statement } from "./statement.js";
import { popCallback } from "./values.js";

/** The default of sqlite3. */
const BUSY_TIMEOUT_MS = 1000;

/** Options that can take the place of the open flags. */
export interface Options extends ConnectionOptions {
  /** The open flags; `OPEN_READWRITE | OPEN_CREATE` by default. */
  mode?: number | undefined;
}

/** Applies the open flags and the `mode` of a URI. */
function locate(source: string | Node, flags: number): [source: string | Node, readOnly: boolean] {
  const readOnly = !(flags & OPEN_READWRITE);
  if (typeof source !== "string") return [source, readOnly];
  const { path, mode } = parseLocation(source);
  if (path === ":memory:" || mode === "memory") {
    const isShared = flags & OPEN_SHAREDCACHE && source.startsWith("file:");
    return [isShared ? `file:${path}?mode=memory&cache=shared` : source, readOnly];
  }
  const needed = flags & OPEN_CREATE && mode === "rwc" ? dirname(path) : path;
  if (!existsSync(needed)) throw cannotOpen(`there is no ${needed}`);
  return [path, readOnly || mode === "ro"];
}

/**
 * A connection whose statements wait for the write lock and the cluster without blocking the event
 * loop. Connections to one directory share a node; only starting that node blocks.
 *
 * An error goes to the call's callback, or else to the `error` event. It has SQLite's primary
 * `code` and `errno`, and the `QuorumliteError` as its `cause`.
 */
export class Database extends EventEmitter {
  /** The directory as it was given; empty for a node that was open. */
  readonly filename: string;
  readonly mode: number;
  readonly #scheduler = new Scheduler();
  #executor: Executor | undefined;
  readonly [SHARED]: Shared = { scheduler: this.#scheduler, executor: () => this.#open() };

  /** Opens a directory, `":memory:"`, or a connection to a node that is open. */
  constructor(
    source: string | Node,
    mode?: number | Options | Callback<Database>,
    callback?: Callback<Database>,
  ) {
    super();
    if (typeof source !== "string" && !(source instanceof Node)) {
      throw new TypeError("String expected");
    }
    if (typeof mode === "function") [mode, callback] = [undefined, mode];
    const options: Options = typeof mode === "object" ? { ...mode } : { mode };
    this.filename = typeof source === "string" ? source : "";
    this.mode = options.mode ?? OPEN_READWRITE | OPEN_CREATE | OPEN_FULLMUTEX;
    this.on("newListener", (name) => name === "change" && this.configure(name, true));
    this.#transition("open", callback, async () => {
      const [where, readOnly] = locate(source || ":memory:", this.mode);
      const settings = { foreignKeys: false, doubleQuotedStrings: true };
      const executor = new Executor(
        new Connection(where, options, readOnly, translate, settings),
        this,
      );
      try {
        const { session } = executor;
        await session.execute(`PRAGMA busy_timeout = ${BUSY_TIMEOUT_MS}`);
        if (readOnly) await session.execute("PRAGMA query_only = ON");
      } catch (e) {
        await executor.close();
        throw e;
      }
      this.#executor = executor;
    });
  }

  get open(): boolean {
    return this.#executor !== undefined;
  }

  /** Compiles the first statement of `sql`, and binds any parameters. */
  prepare(sql: string, ...args: Arguments): Statement {
    const callback = popCallback([...args]);
    const failed = callback && ((error: Error | null) => error && callback.call(statement, error));
    const statement: Statement = new Statement(this, sql, failed);
    return args.length > 0 ? statement.bind(...args) : statement;
  }

  /** As `statement.run`, for the first statement of `sql`; likewise for the methods below. */
  run(sql: string, ...args: Arguments<[], RunResult>): this {
    new Statement(this, sql, SINGLE_USE).run(...args);
    return this;
  }

  get<T = any>(sql: string, ...args: Arguments<[row: T | undefined]>): this {
    new Statement(this, sql, SINGLE_USE).get(...args);
    return this;
  }

  all<T = any>(sql: string, ...args: Arguments<[rows: T[]]>): this {
    new Statement(this, sql, SINGLE_USE).all(...args);
    return this;
  }

  map<T = any>(sql: string, ...args: Arguments<[rows: Record<string, T>]>): this {
    new Statement(this, sql, SINGLE_USE).map(...args);
    return this;
  }

  each(sql: string, ...args: Arguments<[rowOrCount: any]>): this {
    new Statement(this, sql, SINGLE_USE).each(...args);
    return this;
  }

  /** Runs a script's statements in order until one fails. Outside a transaction, each commits separately. */
  exec(sql: string, callback?: Callback<Database>): this {
    if (typeof sql !== "string") throw new TypeError("Argument 0 must be a string");
    return this.#exclusive(callback, (executor) => executor.script(sql));
  }

  /** Loads an SQLite extension for this connection's reads. sqlite-vec is built in and also works in writes. */
  loadExtension(path: string, callback?: Callback<Database>): this {
    if (typeof path !== "string") throw new TypeError("Argument 0 must be a string");
    return this.#exclusive(callback, ({ connection }) => connection.loadExtension(path, undefined));
  }

  /** Calls back when all earlier calls have finished. */
  wait(callback?: Callback<Database>): this {
    return this.#exclusive(callback, () => {});
  }

  /** Keeps the calls made in `scope`, or else from now on, ahead of any that their callbacks make. */
  serialize(scope?: (this: Database) => void): this {
    return this.#withMode(true, scope);
  }

  /** Undoes `serialize`. Statements still run one at a time. */
  parallelize(scope?: (this: Database) => void): this {
    return this.#withMode(false, scope);
  }

  /** Sets `busyTimeout`, the milliseconds to wait for the write lock. `limit` and `change` throw a `TypeError`. */
  configure(option: string, value: unknown): this {
    // These events are always on.
    if (option === "trace" || option === "profile") return this;
    if (option === "change") {
      throw new TypeError("Quorumlite has no change event: use node.watch() or node.feed()");
    }
    if (option !== "busyTimeout") {
      throw new TypeError(`${option} is not a valid configuration option in Quorumlite`);
    }
    if (typeof value !== "number") throw new TypeError("Value must be an integer");
    return this.run(`PRAGMA busy_timeout = ${value | 0}`);
  }

  /** Ends a running query with `SQLITE_INTERRUPT`, unless it is in a transaction. */
  interrupt(): this {
    if (this.#executor === undefined) throw new Error("Database is not open");
    this.#executor.interrupt();
    return this;
  }

  /** Not supported: throws. */
  backup(_path: string): never {
    throw new TypeError('Quorumlite has no stepwise backup: use db.run("VACUUM INTO ?", path)');
  }

  /** Waits for earlier calls and rolls back any open transaction. */
  close(callback?: Callback<Database>): this {
    this.#transition("close", callback, () => {
      const executor = this.#open();
      this.#executor = undefined;
      return executor.close();
    });
    return this;
  }

  #open(): Executor {
    if (this.#executor === undefined) throw sqlError(MISUSE, "Database is closed");
    return this.#executor;
  }

  #exclusive(callback: Function | undefined, work: (executor: Executor) => unknown): this {
    this.#scheduler.add("exclusive", this, callback, async () => {
      await work(this.#open());
      return [];
    });
    return this;
  }

  /** The calls that the callback of `open` makes, such as CREATE TABLE, precede those already queued. */
  #transition(event: "open" | "close", callback: Function | undefined, work: () => Promise<void>) {
    this.#scheduler.add("exclusive", this, callback, async () => {
      await work();
      this.#scheduler.notifyFirst(() => {
        callback?.call(this, null);
        this.emit(event);
      });
      return null;
    });
  }

  #withMode(serialized: boolean, scope: (() => void) | undefined): this {
    const before = this.#scheduler.serialized;
    this.#scheduler.serialized = serialized;
    try {
      scope?.call(this);
    } finally {
      if (scope) this.#scheduler.serialized = before;
    }
    return this;
  }
}
