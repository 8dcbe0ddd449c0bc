/** Parameters and rows as sqlite3 converts them. */

import { types } from "node:util";
import { describe } from "../arguments.js";
import type { Plain } from "../native.js";
import type { Row } from "../types.js";
import { RANGE } from "./constants.js";
import { sqlError } from "./errors.js";

/** Values by zero-based index or by prefixed name. */
export type Bindings = [key: number | string, value: Plain | undefined][];

/** Removes a trailing callback from the arguments of a call. */
export function popCallback(args: unknown[]): Function | undefined {
  return typeof args.at(-1) === "function" ? (args.pop() as Function) : undefined;
}

function isScalar(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return true;
  return ArrayBuffer.isView(value) || types.isDate(value) || types.isRegExp(value);
}

/** Only numbers that fit in 32 bits bind as INTEGER. */
function plain(value: unknown): Plain | undefined {
  if (value === undefined || value === null || typeof value === "bigint") return value;
  if (typeof value === "string") return value.toWellFormed();
  if (typeof value === "number") return (value | 0) === value ? BigInt(value) : value;
  if (typeof value === "boolean") return BigInt(value);
  if (typeof value === "symbol") throw new TypeError(`cannot bind ${describe(value)}`);
  if (types.isDate(value)) return value.getTime();
  if (types.isRegExp(value)) return String(value);
  if (!ArrayBuffer.isView(value)) return "[object Object]";
  return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
}

/** Copies the parameters of a call, which the caller may change before the statement runs. */
export function bindings(args: unknown[]): Bindings {
  const given = isScalar(args[0]) ? args : (args[0] as object);
  if (Array.isArray(given)) return Array.from(given, (value, i) => [i, plain(value)]);
  return Object.entries(given).map(([key, value]) => [
    /^\d+$/.test(key) ? Number(key) - 1 : key,
    plain(value),
  ]);
}

/** One value per parameter, NULL where none is given. */
export function bound(parameters: readonly (string | null)[], given: Bindings): Plain[] {
  const values = parameters.map((): Plain => null);
  for (const [key, value] of given) {
    if (value === undefined) continue;
    const index = typeof key === "number" ? key : parameters.indexOf(key);
    if (!(index in values)) throw sqlError(RANGE, "column index out of range");
    values[index] = value;
  }
  return values;
}

/** Rounds integers beyond 53 bits to numbers, in place. */
export function withNumbers(row: Row): Row {
  for (const name in row) if (typeof row[name] === "bigint") row[name] = Number(row[name]);
  return row;
}
