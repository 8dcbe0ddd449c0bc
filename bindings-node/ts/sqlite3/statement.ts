/** `Statement`, compatible with sqlite3. */

import { EventEmitter } from "node:events";
import type { Plain } from "../native.js";
import type { Row } from "../types.js";
import { MISUSE } from "./constants.js";
import type { Database } from "./database.js";
import { sqlError, translate } from "./errors.js";
import type { Executor, Parsed } from "./executor.js";
import type { Callback, Scheduler } from "./scheduler.js";
import { bindings, bound, popCallback } from "./values.js";

/** What a statement uses of its database. */
export interface Shared {
  scheduler: Scheduler;
  /** Throws unless the database is open. */
  executor(): Executor;
}

/** The key of a database's `Shared`. */
export const SHARED = Symbol("shared");
/** Marks the statement of `database.run` and its siblings, which needs no separate preparation. */
export const SINGLE_USE = Symbol("single use");

/** The `this` of the callback of `run`. */
export type RunResult = Statement & { lastID: number; changes: number };

/** Parameters (separate values, an array, or an object with prefixed names), then a callback. */
export type Arguments<Results extends unknown[] = [], This = Statement> = (
  Callback<This, Results> | {} | null | undefined
)[];

/** A prepared statement. A call without parameters reuses the previous ones. */
export class Statement extends EventEmitter {
  readonly sql: string;
  /** After `run`: the rowid of the connection's last inserted row. */
  declare lastID?: number;
  /** After `run`: the rows changed by the connection's last INSERT, UPDATE or DELETE. */
  declare changes?: number;
  readonly #database: Database;
  readonly #singleUse: boolean;
  #parsed: Parsed | undefined;
  #values: Plain[] | undefined;
  /** The rows that `get` has not returned yet. */
  #cursor: Iterator<Row> | undefined;
  #finalized = false;

  /** If the SQL is invalid, `callback` gets the error and later calls are dropped, as in sqlite3. */
  constructor(database: Database, sql: string, callback?: Callback<Statement> | typeof SINGLE_USE) {
    super();
    if (!database?.[SHARED]) throw new TypeError("Database object expected");
    if (typeof sql !== "string") throw new TypeError("SQL query expected");
    this.sql = sql;
    this.#database = database;
    this.#singleUse = callback === SINGLE_USE;
    if (callback === SINGLE_USE) {
      // The application cannot listen on this statement.
      this.on("error", (error) => database.emit("error", error));
      return;
    }
    const { scheduler, executor } = database[SHARED];
    scheduler.add("query", this, callback, async () => {
      this.#parsed = await executor().parse(sql, true);
      return [];
    });
  }

  /** Replaces the parameters. */
  bind(...args: Arguments): this {
    return this.#call(args, async () => []);
  }

  /** Runs the statement. The callback finds `lastID` and `changes` on `this`. */
  run(...args: Arguments<[], RunResult>): this {
    return this.#call(args, async (executor, parsed, values) => {
      this.#cursor = undefined;
      await executor.rows(parsed, values, true);
      this.lastID = Number(executor.session.lastInsertRowid);
      this.changes = executor.session.changes;
      return [];
    });
  }

  /** Passes the next row, or undefined at the end. New parameters or `reset` start again. */
  get<T = any>(...args: Arguments<[row: T | undefined]>): this {
    return this.#call(args, async (executor, parsed, values) => {
      this.#cursor ??= (await executor.rows(parsed, values, this.#singleUse)).values();
      const { done, value } = this.#cursor.next();
      return done ? [] : [value];
    });
  }

  /** Passes all rows. */
  all<T = any>(...args: Arguments<[rows: T[]]>): this {
    return this.#call(args, async (executor, parsed, values) => {
      this.#cursor = undefined;
      return [await executor.rows(parsed, values)];
    });
  }

  /** Passes an object keyed by the first column. Its values are the rows, or the second of two columns. */
  map<T = any>(...args: Arguments<[rows: Record<string, T>]>): this {
    return this.#call(args, async (executor, parsed, values) => {
      const entries = (await executor.rows(parsed, values)).map((row) => {
        const fields = Object.values(row);
        return [fields[0], fields.length > 2 ? row : fields[1]];
      });
      return [Object.fromEntries(entries)];
    });
  }

  /** Calls the first callback with each row or an error, and then a second one with the row count. */
  each(...args: Arguments<[rowOrCount: any]>): this {
    const complete = typeof args.at(-2) === "function" ? popCallback(args) : undefined;
    const visit = popCallback(args);
    // As in sqlite3, the last callback gets the error for invalid SQL.
    if (visit) args.push(complete ?? visit);
    const { scheduler } = this.#database[SHARED];
    return this.#call(
      args,
      async (executor, parsed, values) => {
        this.#cursor = undefined;
        let count = 0;
        try {
          await executor.each(parsed, values, (row) => {
            count += 1;
            scheduler.notify(() => visit?.call(this, null, row));
          });
        } catch (e) {
          if (!complete) throw e;
          scheduler.notify(() => visit?.call(this, translate(e)));
        }
        scheduler.notify(() => complete?.call(this, null, count));
        return null;
      },
      complete !== undefined,
    );
  }

  /** Makes `get` start at the first row again, with the same parameters. */
  reset(callback?: Callback<Statement>): this {
    return this.#call(callback ? [callback] : [], async () => {
      this.#cursor = undefined;
      return [];
    });
  }

  /** Releases the statement. Later calls fail with `SQLITE_MISUSE`. */
  finalize(callback?: Callback<Statement>): Database {
    this.#call(callback ? [callback] : [], async () => {
      this.#cursor = this.#values = undefined;
      this.#finalized = true;
      return [];
    });
    return this.#database;
  }

  /** With `validate`, invalid SQL fails before `work` starts. */
  #call(
    args: unknown[],
    work: (executor: Executor, parsed: Parsed, values: Plain[]) => Promise<unknown[] | null>,
    validate = false,
  ): this {
    const callback = popCallback(args);
    const given = bindings(args);
    const { scheduler, executor } = this.#database[SHARED];
    scheduler.add(this.#singleUse ? "query" : "statement", this, callback, async () => {
      if (this.#finalized) throw sqlError(MISUSE, "Statement is already finalized");
      const parsed = this.#singleUse ? await executor().parse(this.sql, validate) : this.#parsed;
      if (parsed === undefined) return null;
      if (given.length > 0) this.#cursor = this.#values = undefined;
      this.#values ??= bound(parsed.parameters, given);
      return work(executor(), parsed, this.#values);
    });
    return this;
  }
}
