/** `StatementSync`, compatible with node:sqlite. */

import type { Connection } from "../blocking/connection.js";
import { type ColumnDefinition, type Cursor, Prepared } from "../blocking/prepared.js";
import { type Plain, native } from "../native.js";
import { coded, invalidState } from "./errors.js";
import type { SQLOutputValue, SQLParameters, StatementResultingChanges } from "./types.js";
import { type Settings, boolean, bound, checked, form } from "./values.js";

type Row = Record<string, SQLOutputValue>;

/** `Iterator.prototype`, which has `map`, `toArray` and their like from Node.js 22 on. */
const ITERATOR: object = Object.getPrototypeOf(Object.getPrototypeOf([].values()));

const safeNumber = checked as (integer: number | bigint) => number;

// Only this package can make a StatementSync.
const MADE_BY_PREPARE = Symbol("made by prepare");

/** Compiles the first statement of `sql`. */
export let prepare: (connection: Connection, sql: string, settings: Settings) => StatementSync;

export let parameterCount: (statement: StatementSync) => number;

/** A session runs one statement at a time. */
export function checkNotBusy(connection: Connection): void {
  if (!connection.isBusy) return;
  throw invalidState("a function cannot use the database whose statement has called it");
}

/** A statement that can be run any number of times; created by `database.prepare`. */
export class StatementSync {
  readonly #connection: Connection;
  readonly #prepared: Prepared;
  readonly #settings: Settings;
  /** The values of the last run. */
  #values: Plain[] = [];
  /** Ends the iterator of the last run, as the next one does. */
  #end: (() => void) | undefined;
  #isClosed = false;

  static {
    parameterCount = (statement) => statement.#prepared.info.parameters.length;
    prepare = (connection, sql, settings) =>
      new StatementSync(MADE_BY_PREPARE, connection, sql, settings);
  }

  private constructor(token: symbol, connection: Connection, sql: string, settings: Settings) {
    if (token !== MADE_BY_PREPARE) {
      const message = "Illegal constructor: use database.prepare(sql)";
      throw coded(new TypeError(message), "ERR_ILLEGAL_CONSTRUCTOR");
    }
    if (native.isBlank(sql)) {
      throw coded(new TypeError("The SQL text has no statement in it"), "ERR_INVALID_ARG_VALUE");
    }
    this.#connection = connection;
    this.#prepared = new Prepared(connection, sql);
    this.#settings = settings;
  }

  /** The original SQL. */
  get sourceSQL(): string {
    this.#check();
    return this.#prepared.sql;
  }

  /** That text with the values of the last run. */
  get expandedSQL(): string {
    this.#check();
    return this.#prepared.expanded(this.#values);
  }

  /** Runs the statement and returns its counters. */
  run(...params: SQLParameters): StatementResultingChanges {
    const count = this.#settings.readBigInts ? BigInt : safeNumber;
    const result = this.#prepared.run(this.#begin(params), count, count);
    // Other statements leave the count of the last INSERT, UPDATE or DELETE.
    result.changes ||= count(this.#connection.native.changes());
    return result;
  }

  /** The first row, or undefined. A SELECT ends there, unless it has a LIMIT of its own. */
  get(...params: SQLParameters): Row | undefined {
    return this.#prepared.first(this.#begin(params), form(this.#settings)) as Row | undefined;
  }

  /** All rows. */
  all(...params: SQLParameters): Row[] {
    return this.#prepared.all(this.#begin(params), form(this.#settings)) as Row[];
  }

  /** Iterates over one snapshot, which does not include later writes. */
  iterate(...params: SQLParameters): IterableIterator<Row> {
    const values = this.#begin(params);
    let cursor: Cursor | undefined;
    let state: "open" | "done" | "overtaken" = "open";
    const end = (how: typeof state) => {
      if (state === "open") state = how;
      cursor?.close();
      return { __proto__: null, done: true, value: null };
    };
    const next = () => {
      this.#check();
      if (state === "overtaken") {
        throw invalidState("iterator was invalidated: its statement was run again");
      }
      if (state === "done") return end("done");
      try {
        cursor ??= this.#prepared.cursor(values, form(this.#settings));
        const value = cursor.next();
        return value === undefined ? end("done") : { __proto__: null, done: false, value };
      } catch (e) {
        end("done");
        throw e;
      }
    };
    this.#end = () => end("overtaken");
    return Object.assign(Object.create(ITERATOR), { next, return: () => end("done") });
  }

  /** The result columns according to the current schema. */
  columns(): ColumnDefinition[] {
    this.#check();
    return this.#prepared.columns().map((column) => Object.setPrototypeOf(column, null));
  }

  /** Integers are returned as `bigint`. */
  setReadBigInts(on: boolean): void {
    this.#set("readBigInts", on);
  }

  /** Rows are returned as arrays. */
  setReturnArrays(on: boolean): void {
    this.#set("returnArrays", on);
  }

  /** Names of parameters may be given without their prefix. */
  setAllowBareNamedParameters(on: boolean): void {
    this.#set("allowBareNamedParameters", on);
  }

  /** Names that it does not have are ignored. */
  setAllowUnknownNamedParameters(on: boolean): void {
    this.#set("allowUnknownNamedParameters", on);
  }

  /** Ends its iterator; it cannot be used afterwards. */
  close(): void {
    this.#check();
    this[Symbol.dispose]();
  }

  /** Closes it, unless it is closed. */
  [Symbol.dispose](): void {
    this.#end?.();
    this.#isClosed = true;
  }

  #set(name: keyof Settings, on: unknown): void {
    this.#check();
    this.#settings[name] = boolean(on, name);
  }

  #check(): void {
    if (this.#isClosed || !this.#connection.isOpen) {
      throw invalidState("statement has been finalized");
    }
    checkNotBusy(this.#connection);
  }

  /** Checks that the statement may run, and returns its values. */
  #begin(params: unknown[]): Plain[] {
    this.#check();
    this.#end?.();
    this.#end = undefined;
    return (this.#values = bound(this.#prepared.info.parameters, params, this.#settings));
  }
}
