/** Values, parameters and options as node:sqlite takes and returns them. */

import { types } from "node:util";
import { RowFormat } from "../blocking/row-format.js";
import type { Plain } from "../native.js";
import type { Value } from "../types.js";
import { coded, invalidState, invalidType, sqlError } from "./errors.js";

const SQLITE_RANGE = 25;

/** With `readBigInts`. A BLOB is no `Buffer`. */
export function exact(value: Value): unknown {
  if (typeof value !== "object" || value === null) return value;
  return new Uint8Array(value.buffer, value.byteOffset, value.length);
}

/** Without `readBigInts`, an unsafe integer is an error. */
export function checked(value: Value): unknown {
  if (typeof value !== "bigint") return exact(value);
  const message = `Value is too large to be represented as a JavaScript number: ${value}`;
  throw coded(new RangeError(message), "ERR_OUT_OF_RANGE");
}

const OBJECTS = [
  new RowFormat("bare", false, checked),
  new RowFormat("bare", true, exact),
] as const;
const ARRAYS = [
  new RowFormat("array", false, checked),
  new RowFormat("array", true, exact),
] as const;

/** Statement settings. The database's options provide the defaults. */
export interface Settings {
  readBigInts: boolean;
  returnArrays: boolean;
  allowBareNamedParameters: boolean;
  allowUnknownNamedParameters: boolean;
}

export const DEFAULT_SETTINGS: Readonly<Settings> = {
  readBigInts: false,
  returnArrays: false,
  allowBareNamedParameters: true,
  allowUnknownNamedParameters: false,
};

export function settings(o: Record<string, unknown>, otherwise: Readonly<Settings>): Settings {
  const all = { ...otherwise };
  for (const name of Object.keys(all) as (keyof Settings)[]) all[name] = flag(o, name, all[name]);
  return all;
}

export function form({ returnArrays, readBigInts }: Settings): RowFormat {
  return (returnArrays ? ARRAYS : OBJECTS)[readBigInts ? 1 : 0];
}

/** A value for SQLite, or undefined if it is none. */
export function plain(value: unknown): Plain | undefined {
  if (value === null || typeof value === "number" || typeof value === "string") return value;
  if (typeof value === "boolean") return BigInt(value);
  if (typeof value === "bigint") {
    if (BigInt.asIntN(64, value) === value) return value;
    throw coded(new TypeError("BigInt value is too large to bind."), "ERR_INVALID_ARG_VALUE");
  }
  if (!isBinary(value)) return undefined;
  // This includes detached buffers, which cannot be viewed.
  if (value.byteLength === 0) return new Uint8Array();
  const bytes = ArrayBuffer.isView(value)
    ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength)
    : new Uint8Array(value);
  // Copy, because `expandedSQL` and iterators read the value later.
  return bytes.slice();
}

function isBinary(value: unknown): value is ArrayBufferView | ArrayBufferLike {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

/**
 * Whether a first argument holds named parameters. A Date, Map or Promise does not: treating it as an empty set of names
 * would shift every later value one placeholder to the left.
 */
function isNamedParameters(value: unknown): value is object {
  if (typeof value !== "object" || value === null || isBinary(value)) return false;
  const isOrdinary = Object.prototype.toString.call(value) === "[object Object]";
  return isOrdinary || Array.isArray(value) || Object.keys(value).length > 0;
}

function parameter(value: unknown, index: number): Plain {
  const stored = plain(value ?? null);
  if (stored !== undefined) return stored;
  const message = `Provided value cannot be bound to SQLite parameter ${index + 1}.`;
  throw coded(new TypeError(message), "ERR_INVALID_ARG_TYPE");
}

/** The index of the parameter that `key` names, or -1. */
function indexOf(key: string, names: readonly (string | null)[], bare: boolean): number {
  const full = names.indexOf(key);
  if (full >= 0 || !bare) return full;
  const [found, other] = names.filter((name) => name?.slice(1) === key);
  if (other === undefined) return found === undefined ? -1 : names.indexOf(found);
  throw invalidState(
    `Cannot create bare named parameter '${key}' because of conflicting names '${found}' and '${other}'.`,
  );
}

/** One value per parameter: named ones from a leading object, then positional ones. The rest are NULL. */
export function bound(names: readonly (string | null)[], args: unknown[], how: Settings): Plain[] {
  const values = names.map((): Plain => null);
  const [first] = args;
  const isNamed = isNamedParameters(first);
  for (const [key, value] of isNamed ? Object.entries(first) : []) {
    const index = indexOf(key, names, how.allowBareNamedParameters);
    if (index >= 0) values[index] = parameter(value, index);
    else if (!how.allowUnknownNamedParameters)
      throw invalidState(`Unknown named parameter '${key}'`);
  }
  let index = 0;
  for (let i = isNamed ? 1 : 0; i < args.length; i++, index++) {
    while ((names[index]?.[0] ?? "?") !== "?") index++;
    if (index >= names.length) throw sqlError(SQLITE_RANGE);
    values[index] = parameter(args[i], index);
  }
  return values;
}

export function string(value: unknown, name: string): string {
  if (typeof value === "string") return value;
  throw invalidType(name, "a string", value);
}

export function boolean(value: unknown, name: string): boolean {
  if (typeof value === "boolean") return value;
  throw invalidType(name, "a boolean", value);
}

export function options(value: unknown): Record<string, unknown> {
  if (value === undefined) return {};
  if (typeof value === "object" && value !== null) return value as Record<string, unknown>;
  throw invalidType("options", "an object", value);
}

export function flag(from: Record<string, unknown>, name: string, otherwise = false): boolean {
  return from[name] === undefined ? otherwise : boolean(from[name], `options.${name}`);
}
