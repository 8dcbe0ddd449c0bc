/** `Prepared`: a statement of a connection. The compiled one is the core's; this knows its parameters and columns. */

import { QuorumliteError } from "../errors.js";
import { type AddRow, type NativeStream, type Plain, native } from "../native.js";
import type { StatementInfo } from "../types.js";
import type { Connection, Count } from "./connection.js";
import type { Column, Form } from "./forms.js";
import type { RunResult } from "./ledger.js";
import type { Kept } from "./places.js";
import { literal, withParameters } from "./text.js";

const ALL = 0xffff_ffff;
/**
 * A node has places for 16 streams or more. With so many reads under way an iterator takes none: it might wait for one
 * that only this thread could give back, or only the collector.
 */
const CROWDED = 8;

/** A column as both drivers describe it; an expression has only a name. */
export interface ColumnDefinition {
  name: string;
  /** Its name in the table that it comes from. */
  column: string | null;
  table: string | null;
  database: string | null;
  /** As CREATE TABLE has it. */
  type: string | null;
}

/** Rows that come as they are asked for. */
export interface Cursor {
  /** The next one; undefined at the end. */
  next(): unknown;
  close(): void;
}

/** See the module's documentation. */
export class Prepared {
  readonly info: Omit<StatementInfo, "columns"> & { returnsRows: boolean };
  /** Up to the end of its first statement. */
  readonly sql: string;
  readonly #connection: Connection;
  /** What is sent. The core takes values by place or by name: where both are in one text, each gets its number. */
  readonly #text: string;
  readonly #names: string[] | null = null;
  /** The names of the columns that the last rows had, as the native half compares them. */
  #expected: string;
  #columns: Column[];
  #adder: { form: Form; add: AddRow } | undefined;
  /** What is sent where only the first row is wanted. */
  #first: Kept | undefined;
  #whole: Kept | undefined;

  constructor(connection: Connection, source: string) {
    this.#connection = connection;
    const description = connection.unwrap(connection.native.prepare(source));
    const [parameters, columns, tables, readOnly, tail] = description;
    this.info = { parameters, readOnly, tail, returnsRows: columns !== "" };
    this.#text = this.sql = source.slice(0, source.length - tail.length);
    const named = parameters.filter((name): name is string => name !== null && name[0] !== "?");
    if (named.length > 0 && named.length < parameters.length) {
      this.#text = withParameters(this.sql, (place) => `?${place + 1} `);
    } else if (named.length > 0) {
      this.#names = named;
    }
    this.#expected = columns;
    const [names, origins] = [columns.split("\0").slice(0, -1), tables.split("\0")];
    this.#columns = names.map((name, i) => [name, origins[i] as string]);
  }

  /** By the schema as it is now. */
  columns(): ColumnDefinition[] {
    return this.#connection.describe(this.sql).columns.map((c) => ({
      name: c.name,
      column: c.origin,
      table: c.table,
      database: c.database,
      type: c.declaredType,
    }));
  }

  /** The text with these values in it, for people. */
  expanded(values: readonly Plain[], most?: number): string {
    return withParameters(this.sql, (i) => literal(values[i] ?? null, most));
  }

  run(values: Plain[], changes: Count, rowid: Count): RunResult {
    this.#connection.execute(this.#text, this.#names, values, true);
    return this.#connection.result(changes, rowid);
  }

  /** The first row; undefined where there is none. */
  first(values: Plain[], form: Form): unknown {
    this.#first ??= this.#kept(native.firstRowOnly(this.#text) ?? this.#text);
    const rows: unknown[] = [];
    const cursor = this.#read(this.#first, values, form, rows, 1);
    if (cursor === undefined) return rows[0];
    try {
      return cursor.next();
    } finally {
      cursor.close();
    }
  }

  all(values: Plain[], form: Form): unknown[] {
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

  /** In bounded memory, where the session streams; otherwise all rows are read now. */
  cursor(values: Plain[], form: Form): Cursor {
    const running = this.#connection.node.status().value?.runningReads ?? 0;
    const stream = running < CROWDED ? this.#stream(values) : null;
    if (stream !== null) return this.#streamed(stream, form);
    const rows = this.all(values, form).values();
    return { next: () => rows.next().value, close() {} };
  }

  /** Adds `most` of the rows; gives a cursor instead where they are too many for one result. */
  #read(
    read: Kept,
    values: Plain[],
    form: Form,
    into: unknown[],
    most: number,
  ): Cursor | undefined {
    const connection = this.#connection;
    const { readOnly } = this.info;
    if (readOnly && connection.places.keep(read)) {
      const given =
        values.length === 1 && typeof values[0] !== "object" ? (values[0] as Plain) : values;
      if (connection.native.read(read.place, given, this.#add(form), into, most, form.bigint))
        return undefined;
    }
    try {
      connection.execute(read.text, this.#names, values, !readOnly);
    } catch (e) {
      const cause = e instanceof Error ? e.cause : undefined;
      const isLarge = cause instanceof QuorumliteError && cause.code === "BUSY_RESULT_TOO_LARGE";
      const stream = isLarge ? this.#stream(values) : null;
      if (stream === null) throw e;
      return this.#streamed(stream, form);
    }
    this.#take(form, into, most);
    return undefined;
  }

  #stream(values: Plain[]): NativeStream | null {
    return this.#connection.unwrap(this.#connection.native.stream(this.#text, this.#names, values));
  }

  #streamed(stream: NativeStream, form: Form): Cursor {
    const connection = this.#connection;
    let rows: unknown[] = [];
    let at = 0;
    const next = () => {
      if (at === rows.length) {
        if (connection.unwrap(connection.native.advance(stream)) === null) return undefined;
        [rows, at] = [[], 0];
        this.#take(form, rows, ALL);
      }
      return rows[at++];
    };
    return { next, close: () => stream.close() };
  }

  #kept(text: string): Kept {
    return { text, names: this.#names, expected: this.#expected, place: 0 };
  }

  #add(form: Form): AddRow {
    if (this.#adder?.form !== form) this.#adder = { form, add: form.adder(this.#columns) };
    return this.#adder.add;
  }

  /** Adds `most` of the rows that the native half holds. */
  #take(form: Form, into: unknown[], most: number): void {
    for (;;) {
      const taken = this.#connection.native.rows(
        this.#expected,
        this.#add(form),
        into,
        most,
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
