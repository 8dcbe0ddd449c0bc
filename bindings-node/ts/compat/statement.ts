/** `Statement`, compatible with better-sqlite3. */

import type { RowFormat } from "../blocking/row-format.js";
import { type ColumnDefinition, type Cursor, Prepared } from "../blocking/prepared.js";
import { type Plain, native } from "../native.js";
import type { Database } from "./database.js";
import { STATEMENT_BUSY } from "./error.js";
import type { State } from "./state.js";
import type { RunResult } from "./types.js";
import { FORMATS, bound, copied, toggle } from "./values.js";

/** The number of bytes of a TEXT or BLOB to display. */
const SHOWN_BYTES = 32;

/** SQLite counts these as writes. */
const TAKES_LOCK = /^\s*BEGIN\s+(IMMEDIATE|EXCLUSIVE)\b/i;

// Only this package can make a Statement.
const MADE_BY_PREPARE = Symbol("made by prepare");

/** Compiles a statement. `lax` allows fetching rows without columns, and omitting parameters. */
export let prepare: (database: Database, state: State, sql: string, lax?: boolean) => Statement;

/** A statement that can be run any number of times; created by `database.prepare`. */
export class Statement<Parameters extends unknown[] = unknown[], Result = unknown> {
  readonly database: Database;
  /** The original SQL. */
  readonly source: string;
  /** Whether it returns rows. */
  readonly reader: boolean;
  /** Whether the statement leaves the database unchanged. */
  readonly readonly: boolean;
  readonly #state: State;
  readonly #prepared: Prepared;
  #bound: Plain[] | undefined;
  #mode: keyof typeof FORMATS = "object";
  #safeIntegers: boolean;
  #isIterating = false;

  static {
    prepare = (database, state, sql, lax = false) =>
      new Statement(MADE_BY_PREPARE, database, state, sql, lax);
  }

  private constructor(token: symbol, database: Database, state: State, sql: string, lax: boolean) {
    if (token !== MADE_BY_PREPARE) {
      throw new TypeError("Statement has no public constructor: use database.prepare(sql)");
    }
    state.checkMayRead();
    if (native.isBlank(sql)) throw new RangeError("The supplied SQL string contains no statements");
    this.#prepared = new Prepared(state.connection, sql);
    const { parameters, readOnly, returnsRows, tail } = this.#prepared.info;
    if (!native.isBlank(tail)) {
      throw new RangeError("The supplied SQL string contains more than one statement");
    }
    this.database = database;
    this.source = sql;
    this.reader = lax || returnsRows;
    this.readonly = readOnly && !TAKES_LOCK.test(sql);
    this.#state = state;
    this.#safeIntegers = state.safeIntegers;
    if (lax) this.#bound = parameters.map(() => null);
  }

  /** Whether the statement has an open iterator. */
  get busy(): boolean {
    return this.#isIterating;
  }

  /** Runs the statement and returns its counters. */
  run(...params: Parameters): RunResult {
    const values = this.#values(params);
    this.#log(values);
    return this.#prepared.run(values, Number, this.#safeIntegers ? BigInt : Number) as RunResult;
  }

  /** The first row, or undefined. A SELECT ends there, unless it has a LIMIT of its own. */
  get(...params: Parameters): Result | undefined {
    this.#checkReader("get");
    const values = this.#values(params);
    this.#log(values);
    return this.#prepared.first(values, this.#form()) as Result | undefined;
  }

  /** All rows. */
  all(...params: Parameters): Result[] {
    this.#checkReader("all");
    const values = this.#values(params);
    this.#log(values);
    return this.#prepared.all(values, this.#form()) as Result[];
  }

  /** Iterates over one snapshot. The connection refuses writes until the last row or `return()`. */
  iterate(...params: Parameters): IterableIterator<Result> {
    this.#checkReader("iterate");
    const values = copied(this.#values(params));
    const state = this.#state;
    let cursor: Cursor | undefined;
    let isOpen = true;
    const end = () => {
      if (isOpen) {
        isOpen = this.#isIterating = false;
        state.iterators -= 1;
        cursor?.close();
      }
      return { value: undefined, done: true } as const;
    };
    const next = (): IteratorResult<Result> => {
      state.checkNotBusy();
      if (!isOpen) return end();
      try {
        if (cursor === undefined) this.#log(values);
        cursor ??= this.#prepared.cursor(values, this.#form());
        const value = cursor.next() as Result | undefined;
        return value === undefined ? end() : { value, done: false };
      } catch (e) {
        end();
        throw e;
      }
    };
    const iterator: IterableIterator<Result> = {
      next,
      return() {
        state.checkNotBusy();
        return end();
      },
      [Symbol.iterator]: () => iterator,
    };
    this.#isIterating = true;
    state.iterators += 1;
    return iterator;
  }

  /** Rows are returned as their first value. */
  pluck(...on: [on?: boolean]): this {
    return this.#switch("pluck", on);
  }

  /** Rows come with an object for each table, and `$` for expressions. */
  expand(...on: [on?: boolean]): this {
    return this.#switch("expand", on);
  }

  /** Rows are returned as arrays. */
  raw(...on: [on?: boolean]): this {
    return this.#switch("raw", on);
  }

  /** Integers are returned as `bigint`. Otherwise those beyond 53 bits are rounded. */
  safeIntegers(...on: [on?: boolean]): this {
    this.#checkIdle();
    this.#safeIntegers = toggle(on);
    return this;
  }

  /** Binds the parameters permanently. */
  bind(...params: Parameters): this {
    if (this.#bound !== undefined) throw new TypeError("bind() can be called only once");
    this.#state.checkOpen();
    this.#checkIdle();
    this.#bound = copied(bound(this.#prepared.info.parameters, params, this.#state.mapped));
    return this;
  }

  /** The result columns according to the current schema. */
  columns(): ColumnDefinition[] {
    this.#checkReader("columns");
    this.#state.checkMayRead();
    return this.#prepared.columns();
  }

  /** Its text, with the values that `bind` has given. */
  toString(): string {
    if (this.#bound === undefined || !this.#state.connection.isOpen) return this.source;
    return this.#prepared.expanded(this.#bound, SHOWN_BYTES);
  }

  #switch(mode: keyof typeof FORMATS, args: unknown[]): this {
    this.#checkReader(mode);
    this.#checkIdle();
    if (toggle(args)) this.#mode = mode;
    else if (this.#mode === mode) this.#mode = "object";
    return this;
  }

  #form(): RowFormat {
    return FORMATS[this.#mode][this.#safeIntegers ? 1 : 0];
  }

  #checkReader(call: string): void {
    if (this.reader) return;
    throw new TypeError(`This statement does not return data: call run(), not ${call}()`);
  }

  #checkIdle(): void {
    this.#state.checkNotBusy();
    if (this.#isIterating) throw new TypeError(STATEMENT_BUSY);
  }

  /** Checks that the statement may run, and returns its values. */
  #values(params: unknown[]): Plain[] {
    if (this.readonly) this.#state.checkOpen();
    else this.#state.checkMayWrite();
    this.#checkIdle();
    if (this.#bound === undefined)
      return bound(this.#prepared.info.parameters, params, this.#state.mapped);
    if (params.length > 0) throw new TypeError("This statement already has bound parameters");
    return this.#bound;
  }

  #log(values: Plain[]): void {
    this.#state.log?.call(undefined, this.#prepared.expanded(values, SHOWN_BYTES));
  }
}
