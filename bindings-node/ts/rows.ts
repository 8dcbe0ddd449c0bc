/** Shapes the flat arrays of the native addon into rows and results, in chunks for a large one. */

import { setImmediate as turn } from "node:timers/promises";
import type { NativeChunks, NativeFullResult, NativeResult, NativeRows } from "./native.js";
import { type Soon, after } from "./outcome.js";
import type { ExecuteResult, Row, Rows, TransactionResult, Value } from "./types.js";

/** Where the rows begin in a `NativeResult`, and the values in a `NativeRows`. */
const [ROWS_AT, VALUES_AT] = [4, 2];

interface Header {
  readonly columns: readonly string[];
  readonly declaredTypes: readonly (string | null)[];
}

const NO_COLUMNS: Header = { columns: [], declaredTypes: [] };
/** V8 looks up a name that it has seen as a property much faster than a new string. */
const headers = new Map<string, Header>();
const MAX_HEADERS_LENGTH = 1 << 20;
let headersLength = 0;

/** Comparing a text costs less than hashing it. */
let last: { text: string; header: Header } | undefined;

function headerOf(text: string | null): Header {
  if (text === null) return NO_COLUMNS;
  if (last?.text !== text) last = { text, header: lookUpHeader(text) };
  return last.header;
}

/** V8's own string for a property's name, which it compares by address. */
function interned(name: string): string {
  return Object.keys({ [name]: null })[0] as string;
}

function lookUpHeader(text: string): Header {
  const known = headers.get(text);
  if (known !== undefined) return known;
  const parts = text.split("\0").slice(0, -1);
  const header = {
    columns: parts.filter((_, i) => i % 2 === 0).map(interned),
    declaredTypes: parts.filter((_, i) => i % 2 === 1).map((type) => type || null),
  };
  if (headersLength > MAX_HEADERS_LENGTH) {
    headers.clear();
    headersLength = 0;
  }
  headersLength += text.length;
  headers.set(text, header);
  return header;
}

/** Converts one row, which begins at `values[start]`, to an object with a property for each column. */
export function toObject(columns: readonly string[], values: readonly unknown[], start = 0): Row {
  const row: Row = {};
  for (let i = 0; i < columns.length; i++) {
    const column = columns[i] as string;
    const value = values[start + i] as Value;
    if (column === "__proto__") {
      // An assignment would replace the row's prototype.
      Object.defineProperty(row, column, {
        value,
        enumerable: true,
        configurable: true,
        writable: true,
      });
    } else {
      row[column] = value;
    }
  }
  return row;
}

/** Collects the rows of one result. */
class Collector {
  readonly #header: Header;
  readonly #objects: Row[] = [];
  readonly #arrays: Value[][] = [];

  /** `from` has a `NativeRows` at the index `at`. */
  constructor(from: readonly unknown[], at: number) {
    this.#header = headerOf(from[at] as NativeRows[0]);
    this.add(from, at + VALUES_AT);
  }

  /** Returns whether there were values from `start` on. */
  add(values: readonly unknown[], start = 0): boolean {
    const { columns } = this.#header;
    for (let i = start; i < values.length; i += columns.length) {
      const row = values.slice(i, i + columns.length) as Value[];
      this.#arrays.push(row);
      this.#objects.push(toObject(columns, row));
    }
    return start < values.length;
  }

  finish<R>(): Rows<R> {
    if (this.#header === NO_COLUMNS) return NO_ROWS as Rows<R>;
    return described(this.#objects, this.#arrays, this.#header);
  }
}

function described<R>(objects: Row[], arrays: Value[][], header: Header): Rows<R> {
  // Not enumerable, so that the array compares and prints like any other.
  Object.defineProperty(objects, "columns", { value: header.columns.slice() });
  Object.defineProperty(objects, "declaredTypes", { value: header.declaredTypes.slice() });
  Object.defineProperty(objects, "arrays", { value: arrays });
  return objects as unknown as Rows<R>;
}

/**
 * The rows of every statement without columns. Defining their properties costs a third of what
 * SQLite needs for an insert. Nothing can be added, so no result can affect another.
 */
const NO_ROWS = described<unknown>([], [], NO_COLUMNS);
for (const part of [NO_ROWS, NO_ROWS.columns, NO_ROWS.declaredTypes, NO_ROWS.arrays]) {
  Object.seal(part);
}

/** Converts all rows to objects, for a caller that needs nothing else of `Rows`. */
export function toObjects<R>(from: NativeRows): R[] {
  const { columns } = headerOf(from[0]);
  const objects: R[] = [];
  for (let [values, at] = firstValues(from); at < values.length; at = 0) {
    for (; at < values.length; at += columns.length) {
      objects.push(toObject(columns, values, at) as R);
    }
    values = from[1]?.take() ?? [];
  }
  return objects;
}

/** Converts all rows to their public form synchronously. */
export function toRowsSync<R>(from: NativeRows): Rows<R> {
  const rows = new Collector(from, 0);
  const chunks = from[1];
  if (chunks !== undefined) while (rows.add(chunks.take()));
  return rows.finish();
}

/** Like `toRowsSync`, but yields to the event loop between chunks. */
export function toRows<R>(from: NativeRows): Soon<Rows<R>> {
  return rowsAt(from, 0);
}

function rowsAt<R>(from: readonly unknown[], at: number): Soon<Rows<R>> {
  const rows = new Collector(from, at);
  const chunks = from[at + 1] as NativeRows[1];
  return chunks === undefined ? rows.finish() : inChunks(rows, chunks);
}

async function inChunks<R>(rows: Collector, chunks: NativeChunks): Promise<Rows<R>> {
  while (rows.add(chunks.take())) await turn();
  return rows.finish();
}

/** The values of the first row, perhaps followed by others, and the index at which they begin. */
function firstValues(from: NativeRows): [readonly unknown[], number] {
  return from[1] === undefined ? [from, VALUES_AT] : [from[1].take(), 0];
}

/** The result of `queryOne`. */
export function firstRow<R>(from: NativeRows): R | null {
  const [values, at] = firstValues(from);
  if (at === values.length) return null;
  return toObject(headerOf(from[0]).columns, values, at) as R;
}

/** The result of `queryValue`. */
export function firstValue<V extends Value>(from: NativeRows): V | null {
  const [values, at] = firstValues(from);
  return (values[at] ?? null) as V | null;
}

/** The public result of a database's write. */
export function toResult<R>(result: NativeResult): Soon<ExecuteResult<R>> {
  const from = result as NativeFullResult;
  return after(rowsAt<R>(from, ROWS_AT), (rows) => ({
    rowsAffected: from[0] as number,
    lastInsertRowid: from[1],
    index: from[3] as number,
    confirmed: from[2] === null,
    outboxId: from[2],
    rows,
  }));
}

/** The public result of a statement in a transaction or a session. */
export function toTransactionResult<R>(from: NativeResult): Soon<TransactionResult<R>> {
  if (typeof from !== "object") {
    return { rowsAffected: 1, lastInsertRowid: from, outboxId: null, rows: NO_ROWS as Rows<R> };
  }
  return after(rowsAt<R>(from, ROWS_AT), (rows) => {
    const counters = from[0];
    if (typeof counters === "number") {
      return { rowsAffected: counters, lastInsertRowid: from[1], outboxId: from[2], rows };
    }
    // Reading a provisional counter can cause a conflict, so only the application may do that.
    return {
      get rowsAffected() {
        return counters.rowsAffected();
      },
      get lastInsertRowid() {
        return counters.lastInsertRowid();
      },
      get outboxId() {
        return counters.outboxId();
      },
      rows,
    };
  });
}
