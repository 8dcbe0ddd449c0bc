/** `Prepared`: a statement's parameters and columns. The core owns the compiled statement. */

import { type AddRow, type NativeStream, type Plain, native } from "../native.js";
import type { StatementInfo } from "../types.js";
import type { Connection } from "./connection.js";
import type { Column, RowFormat } from "./row-format.js";
import type { CachedQuery } from "./query-cache.js";
import { bindable, literal, withParameters } from "./text.js";

const ALL = 0xffff_ffff;
/**
 * A node has at least 16 stream permits. With this many reads running, an iterator takes none: it
 * could wait for a permit that only this thread or the garbage collector can release.
 */
const MAX_RUNNING_READS = 8;

/** A column as both drivers describe it; an expression has only a name. */
export interface ColumnDefinition {
  name: string;
  /** The column's name in its source table. */
  column: string | null;
  table: string | null;
  database: string | null;
  /** The type as written in CREATE TABLE. */
  type: string | null;
}

/** Converts an integer: `Number` or `BigInt`. */
type Count = (integer: number | bigint) => number | bigint;

/** The result of `run()`. */
export interface RunResult {
  changes: number | bigint;
  lastInsertRowid: number | bigint;
}

/** Rows that are fetched on demand. */
export interface Cursor {
  /** The next row; undefined at the end. */
  next(): unknown;
  close(): void;
}

/** A prepared statement. */
export class Prepared {
  readonly info: Omit<StatementInfo, "columns"> & { returnsRows: boolean };
  /** Up to the end of its first statement. */
  readonly sql: string;
  readonly #connection: Connection;
  /** The SQL sent to the core. */
  readonly #text: string;
  readonly #names: string[] | null;
  /** The names of the columns that the last rows had, as the native addon compares them. */
  #expected: string;
  #columns: Column[];
  #adder: { form: RowFormat; add: AddRow } | undefined;
  /** The variant that reads only the first row. */
  #first: CachedQuery | undefined;
  #whole: CachedQuery | undefined;

  constructor(connection: Connection, source: string) {
    this.#connection = connection;
    const description = connection.unwrap(connection.native.prepare(source));
    const [parameters, columns, tables, readOnly, tail] = description;
    this.info = { parameters, readOnly, tail, returnsRows: columns !== "" };
    this.sql = source.slice(0, source.length - tail.length);
    [this.#text, this.#names] = bindable(this.sql, parameters);
    this.#expected = columns;
    const [names, origins] = [columns.split("\0").slice(0, -1), tables.split("\0")];
    this.#columns = names.map((name, i) => [name, origins[i] as string]);
  }

  /** The columns according to the current schema. */
  columns(): ColumnDefinition[] {
    return this.#connection.describe(this.sql).columns.map((c) => ({
      name: c.name,
      column: c.origin,
      table: c.table,
      database: c.database,
      type: c.declaredType,
    }));
  }

  /** The SQL with these values as literals, for display. */
  expanded(values: readonly Plain[], limit?: number): string {
    return withParameters(this.sql, (i) => literal(values[i] ?? null, limit));
  }

  run(values: Plain[], changes: Count, rowid: Count): RunResult {
    return {
      changes: changes(this.#connection.run(this.#text, this.#names, values)),
      lastInsertRowid: rowid(this.#connection.native.lastInsertRowid()),
    };
  }

  /** The first row; undefined if there is none. */
  first(values: Plain[], form: RowFormat): unknown {
    this.#first ??= this.#kept(native.firstRowOnly(this.#text) ?? this.#text);
    const rows: unknown[] = [];
    const cursor = this.#read(this.#first, values, form, rows, 1);
    if (cursor === undefined) return rows[0];
    try {
      return rows.length > 0 ? rows[0] : cursor.next();
    } finally {
      cursor.close();
    }
  }

  all(values: Plain[], form: RowFormat): unknown[] {
    const rows: unknown[] = [];
    const cursor = this.#read((this.#whole ??= this.#kept(this.#text)), values, form, rows, ALL);
    if (cursor === undefined) return rows;
    try {
      for (let row; (row = cursor.next()) !== undefined;) rows.push(row);
      return rows;
    } finally {
      cursor.close();
    }
  }

  /** Iterates over a result of any size in bounded memory. */
  cursor(values: Plain[], form: RowFormat): Cursor {
    const lazy = this.#lazyStream(values);
    if (lazy !== null) return this.#streamed([], lazy, form);
    const rows: unknown[] = [];
    const rest = this.#connection.execute(this.#text, this.#names, values);
    this.#takeFirst(form, rows, ALL, rest);
    return this.#streamed(rows, rest, form);
  }

  /** Appends up to `limit` of the first rows. If the result is large, returns a cursor over the rest. */
  #read(
    read: CachedQuery,
    values: Plain[],
    form: RowFormat,
    into: unknown[],
    limit: number,
  ): Cursor | undefined {
    const connection = this.#connection;
    const { readOnly } = this.info;
    if (readOnly && connection.queries.keep(read)) {
      const given =
        values.length === 1 && typeof values[0] !== "object" ? (values[0] as Plain) : values;
      if (connection.native.read(read.slot, given, this.#add(form), into, limit, form.bigint))
        return undefined;
    }
    const rest = connection.execute(read.text, this.#names, values, readOnly);
    this.#takeFirst(form, into, limit, rest);
    return rest && this.#streamed([], rest, form);
  }

  /** Like `#take`, but closes `rest` if a value cannot be converted. */
  #takeFirst(form: RowFormat, into: unknown[], limit: number, rest?: NativeStream): void {
    try {
      this.#take(form, into, limit);
    } catch (e) {
      rest?.close();
      throw e;
    }
  }

  #lazyStream(values: Plain[]): NativeStream | null {
    const connection = this.#connection;
    if ((connection.node.status().value?.runningReads ?? 0) >= MAX_RUNNING_READS) return null;
    return connection.unwrap(connection.native.stream(this.#text, this.#names, values));
  }

  /** A cursor over `rows` and then `stream`. */
  #streamed(rows: unknown[], stream: NativeStream | undefined, form: RowFormat): Cursor {
    const connection = this.#connection;
    let at = 0;
    const next = () => {
      if (at === rows.length) {
        if (!stream || !connection.unwrap(connection.native.advance(stream))) return undefined;
        [rows, at] = [[], 0];
        this.#take(form, rows, ALL);
      }
      return rows[at++];
    };
    return { next, close: () => stream?.close() };
  }

  #kept(text: string): CachedQuery {
    return { text, names: this.#names, expected: this.#expected, slot: 0 };
  }

  #add(form: RowFormat): AddRow {
    if (this.#adder?.form !== form) this.#adder = { form, add: form.adder(this.#columns) };
    return this.#adder.add;
  }

  /** Appends up to `limit` pending rows. */
  #take(form: RowFormat, into: unknown[], limit: number): void {
    for (;;) {
      const taken = this.#connection.native.rows(
        this.#expected,
        this.#add(form),
        into,
        limit,
        form.bigint,
      );
      if (typeof taken === "number") return;
      this.#learn(taken);
    }
  }

  /** The schema has changed, or a column is named after a parameter that was given a number. */
  #learn(names: string[]): void {
    const described = this.#connection.describe(this.sql).columns;
    const fits = described.length === names.length;
    this.#columns = names.map((name, i) => {
      const column = fits ? described[i] : undefined;
      return [column && this.#text !== this.sql ? column.name : name, column?.table ?? "$"];
    });
    this.#expected = names.map((name) => `${name}\0`).join("");
    this.#adder = this.#first = this.#whole = undefined;
  }
}
