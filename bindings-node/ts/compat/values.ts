/** Values, parameters and options as better-sqlite3 takes and returns them. */

import { describe } from "../arguments.js";
import { RowFormat, type Layout } from "../blocking/row-format.js";
import { storedDate } from "../dates.js";
import type { Plain } from "../native.js";
import type { Dates, Value } from "../types.js";

/** Without `safeIntegers`, an unsafe integer is rounded. */
export const rounded = (value: Value): Value => (typeof value === "bigint" ? Number(value) : value);
export const exact = (value: Value) => value;

function forms(layout: Layout): readonly [rounded: RowFormat, exact: RowFormat] {
  return [new RowFormat(layout, false, rounded), new RowFormat(layout, true, exact)];
}

export const FORMATS = {
  object: forms("object"),
  pluck: forms("first"),
  expand: forms("tables"),
  raw: forms("array"),
};

/** A value for SQLite; `undefined` is NULL. */
export function plain(value: unknown, what = "a parameter"): Plain {
  switch (typeof value) {
    case "number":
    case "string":
      return value;
    case "undefined":
      return null;
    case "bigint":
      if (BigInt.asIntN(64, value) === value) return value;
      throw new RangeError(`${what} is a bigint that does not fit in 64 bits`);
    case "object":
      if (value === null) return null;
      if (ArrayBuffer.isView(value)) {
        // This includes detached buffers, which cannot be viewed.
        if (value.byteLength === 0) return new Uint8Array();
        return value instanceof Uint8Array
          ? value
          : new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
      }
  }
  throw new TypeError(
    `${what} must be a number, string, bigint, Buffer or null, not ${describe(value)}`,
  );
}

/** Optional parameter types that better-sqlite3 refuses. */
export interface Mapped {
  booleans: boolean;
  dates: Dates | undefined;
}

function parameter(value: unknown, { booleans, dates }: Mapped): Plain {
  if (typeof value === "object") return storedDate(value, dates, "a parameter") ?? plain(value);
  if (typeof value !== "boolean") return plain(value);
  if (booleans) return BigInt(value);
  throw new TypeError(
    "a parameter cannot be a boolean: pass 1 or 0, or open the database with the option booleans: true",
  );
}

/** Also accepts objects from another realm, which have a different `Object.prototype`. */
function isPlainObject(value: object): value is Record<string, unknown> {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

const isUnnamed = (name: string | null) => name === null;

/**
 * Returns one value per parameter. Unnamed parameters take the arguments in order, with arrays
 * flattened; named ones take the properties of one object.
 */
export function bound(
  names: readonly (string | null)[],
  args: readonly unknown[],
  mapped: Mapped,
): Plain[] {
  const unnamed: Plain[] = [];
  let named: Record<string, unknown> | undefined;
  for (const arg of args) {
    if (typeof arg !== "object" || arg === null) {
      unnamed.push(parameter(arg, mapped));
    } else if (Array.isArray(arg)) {
      for (let i = 0; i < arg.length; i++) unnamed.push(parameter(arg[i], mapped));
    } else if (!isPlainObject(arg)) {
      unnamed.push(parameter(arg, mapped));
    } else if (named === undefined) {
      named = arg;
    } else {
      throw new TypeError("named parameters must all be in one object");
    }
  }
  if (unnamed.length === names.length && names.every(isUnnamed)) return unnamed;
  let taken = 0;
  const values = names.map((name) => {
    if (name === null) {
      if (taken === unnamed.length) throw new RangeError("Too few parameter values were provided");
      return unnamed[taken++] as Plain;
    }
    if (named === undefined) {
      const Class = unnamed.length > names.filter(isUnnamed).length ? RangeError : TypeError;
      throw new Class(`Missing named parameters: give an object with a value for ${name}`);
    }
    const key = name.slice(1);
    if (!Object.hasOwn(named, key)) throw new RangeError(`Missing named parameter "${key}"`);
    return parameter(named[key], mapped);
  });
  if (taken < unnamed.length) throw new RangeError("Too many parameter values were provided");
  return values;
}

/** Copies the buffers, so that later changes do not affect the values. */
export function copied(values: readonly Plain[]): Plain[] {
  return values.map((v) => (typeof v === "object" && v !== null ? new Uint8Array(v) : v));
}

export function string(value: unknown, name: string): string {
  if (typeof value === "string") return value;
  throw new TypeError(`${name} must be a string, not ${describe(value)}`);
}

/** The options of a call; undefined and null are none. As in better-sqlite3, unknown ones are ignored. */
export function options(value: unknown, call: string): Record<string, unknown> {
  if (value === undefined || value === null) return {};
  if (typeof value === "object") return value as Record<string, unknown>;
  throw new TypeError(`the options of ${call} must be an object, not ${describe(value)}`);
}

/** An optional boolean option. */
export function flag(from: Record<string, unknown>, name: string, otherwise = false): boolean {
  const value = name in from ? from[name] : otherwise;
  if (typeof value === "boolean") return value;
  throw new TypeError(`the option ${name} must be true or false, not ${describe(value)}`);
}

/** The argument of `pluck()` and its like: none is true. */
export function toggle(args: readonly unknown[]): boolean {
  const on = args.length === 0 ? true : args[0];
  if (typeof on === "boolean") return on;
  throw new TypeError(`pass true, false or nothing, not ${describe(on)}`);
}
