/**
 * `RowFormat`: how a driver presents rows. It compiles one function per column list, because V8
 * builds an object literal several times faster than it adds properties one by one.
 */

import type { AddRow } from "../native.js";
import type { Value } from "../types.js";

/**
 * `object`: by the names of the columns; `bare`: the same without a prototype; `array`; `first`: the first value alone;
 * `tables`: an object for each table, and `$` for expressions.
 */
export type Layout = "object" | "bare" | "array" | "first" | "tables";

/** A column by its name and its table. */
export type Column = readonly [name: string, table: string];

/** Compiled functions cached per format, for libraries that prepare every statement anew. */
const MAX_CACHED = 512;

/** A row layout and a value conversion. */
export class RowFormat {
  readonly layout: Layout;
  /** Every INTEGER becomes a BigInt. Otherwise only unsafe integers do. */
  readonly bigint: boolean;
  readonly #shown: (value: Value) => unknown;
  readonly #compiled = new Map<string, AddRow>();

  constructor(layout: Layout, bigint: boolean, shown: (value: Value) => unknown) {
    this.layout = layout;
    this.bigint = bigint;
    this.#shown = shown;
  }

  /** Returns a function that appends rows with these columns. */
  adder(columns: readonly Column[]): AddRow {
    const key = JSON.stringify(columns);
    let add = this.#compiled.get(key);
    if (add === undefined) {
      if (this.#compiled.size >= MAX_CACHED) this.#compiled.clear();
      this.#compiled.set(key, (add = this.#compile(columns)));
    }
    return add;
  }

  #compile(columns: readonly Column[]): AddRow {
    const parameters = columns.map((_, i) => `v${i}`).join();
    const body = `return function (${parameters}) { this.push(${literal(this.layout, columns)}); }`;
    try {
      return new Function("shown", body)(this.#shown) as AddRow;
    } catch (e) {
      // --disallow-code-generation-from-strings
      if (!(e instanceof EvalError)) throw e;
    }
    const [layout, shown] = [this.layout, this.#shown];
    return function (...values) {
      this.push(built(layout, columns, values.map(shown)));
    };
  }
}

/** The columns of each table, with their places. */
function byTable(columns: readonly Column[]): [table: string, [name: string, place: number][]][] {
  const tables = new Map<string, [string, number][]>();
  columns.forEach(([name, table], i) =>
    tables.set(table, [...(tables.get(table) ?? []), [name, i]]),
  );
  return [...tables];
}

/** Names get into the code as string literals only. */
function literal(layout: Layout, columns: readonly Column[]): string {
  // Unless the key is computed, `__proto__` sets the prototype.
  const key = (name: string) => (name === "__proto__" ? '["__proto__"]' : JSON.stringify(name));
  const member = (name: string, i: number) => `${key(name)}: shown(v${i})`;
  const members = () => columns.map(([name], i) => member(name, i)).join();
  switch (layout) {
    case "object":
      return `{${members()}}`;
    case "bare":
      return `{__proto__: null, ${members()}}`;
    case "array":
      return `[${columns.map((_, i) => `shown(v${i})`).join()}]`;
    case "first":
      return columns.length === 0 ? "undefined" : "shown(v0)";
    case "tables": {
      const tables = byTable(columns).map(
        ([table, own]) => `${key(table)}: {${own.map(([name, i]) => member(name, i)).join()}}`,
      );
      return `{${tables.join()}}`;
    }
  }
}

/** The same row as that of `literal`. */
function built(layout: Layout, columns: readonly Column[], values: unknown[]): unknown {
  const object = () => Object.fromEntries(columns.map(([name], i) => [name, values[i]]));
  switch (layout) {
    case "object":
      return object();
    case "bare":
      return Object.setPrototypeOf(object(), null);
    case "array":
      return values;
    case "first":
      return values[0];
    case "tables":
      return Object.fromEntries(
        byTable(columns).map(([table, own]) => [
          table,
          Object.fromEntries(own.map(([name, i]) => [name, values[i]])),
        ]),
      );
  }
}
