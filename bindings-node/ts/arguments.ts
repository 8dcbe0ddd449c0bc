/**
 * Validates arguments and converts them for the native addon. An invalid one throws a TypeError or
 * RangeError that names it; nothing is coerced.
 */

import { types } from "node:util";
import { fileURLToPath } from "node:url";
import { datesOption, storedDate } from "./dates.js";
import { OPTIONS } from "./generated/options.js";
import type {
  NativeParameters,
  NativeSql,
  OpenOptions,
  Parameter,
  ParameterRun,
} from "./native.js";
import type { Dates } from "./types.js";

/** The longest accepted duration: a day, as in the core. */
const MAX_MS = 86_400_000;

class RealNumber {
  readonly #value: number;

  constructor(value: number) {
    this.#value = value;
  }

  get value(): number {
    return this.#value;
  }

  /** Unlike `instanceof`, neither deceived by a proxy nor stopped by one. */
  static is(v: object): v is RealNumber {
    return #value in v;
  }
}

/** Makes a number bind as REAL even if it is an integer: `real(1)`. */
export function real(value: number): { readonly value: number } {
  if (typeof value !== "number") {
    throw new TypeError(`real takes a number, not ${describe(value)}`);
  }
  return new RealNumber(value);
}

/** Describes a value for an error message. */
export function describe(v: unknown): string {
  if (v === null || v === undefined) return String(v);
  if (typeof v !== "object") return `a ${typeof v}`;
  try {
    const name: unknown = (v as object).constructor?.name;
    if (typeof name === "string" && name !== "" && name !== "Object") return `an object (${name})`;
  } catch {
    // A proxy or a getter that throws: its name is not worth an error of its own.
  }
  return "an object";
}

/** A well-formed string: UTF-8 cannot hold a lone surrogate. */
export function text(v: unknown, location: string): string {
  if (typeof v !== "string") {
    throw new TypeError(`${location} must be a string, not ${describe(v)}`);
  }
  if (!v.isWellFormed()) {
    throw new TypeError(
      `${location}: the text contains a lone surrogate, which UTF-8 cannot hold; clean it, for ` +
        "example with text.toWellFormed()",
    );
  }
  return v;
}

/** Whether `value` would return `v`. Naming the location costs more than this check. */
function isUsual(v: unknown): v is Parameter {
  return typeof v === "number" || v === null || (typeof v === "string" && v.isWellFormed());
}

function value(v: unknown, dates: Dates | undefined, location: string): Parameter {
  switch (typeof v) {
    case "number":
    case "boolean":
      return v;
    case "string":
      return text(v, location);
    case "bigint":
      if (BigInt.asIntN(64, v) !== v) {
        throw new RangeError(
          `${location}: the bigint does not fit in 64 bits (-2n ** 63n to 2n ** 63n - 1n); pass ` +
            "String(value) to store it as text",
        );
      }
      return v;
    case "object":
      if (v === null || types.isUint8Array(v)) return v;
      if (RealNumber.is(v)) return Float64Array.of(v.value);
      // All supported platforms are little-endian, as the stored form is.
      if (types.isFloat32Array(v)) return new Uint8Array(v.buffer, v.byteOffset, v.byteLength);
  }
  const date = storedDate(v, dates, location);
  if (date !== undefined) return date;
  throw new TypeError(
    `${location}: a value of this kind cannot be stored: ${describe(v)}; convert it to null, a ` +
      "number, bigint, string or Uint8Array first (for example " +
      "JSON.stringify(object), Float32Array.from(vector), or null for undefined)",
  );
}

/** The start of a message about the statement with this number, from 1. A single one has none. */
function placeOf(number: number | undefined): string {
  return number === undefined ? "" : `statement ${number}, `;
}

/** Appends the parameters `v` to `values`, and returns their names unless they bind by position. */
function bind(
  v: unknown,
  values: Parameter[],
  dates: Dates | undefined,
  number: number | undefined,
): string[] | undefined {
  if (v === undefined || v === null) return undefined;
  if (Array.isArray(v)) {
    for (let i = 0; i < v.length; i++) {
      const each: unknown = v[i];
      values.push(
        isUsual(each) ? each : value(each, dates, `${placeOf(number)}parameter ${i + 1}`),
      );
    }
    return undefined;
  }
  if (!hasNamedValues(v)) {
    throw new TypeError(
      `${placeOf(number)}params must be an array or an object, not ${describe(v)}; put a single ` +
        "value in an array: [value]",
    );
  }
  const names = Object.keys(v);
  for (const name of names) {
    if (!name.isWellFormed()) text(name, `${placeOf(number)}the name of a parameter`);
    const each = v[name];
    values.push(isUsual(each) ? each : value(each, dates, `${placeOf(number)}parameter '${name}'`));
  }
  return names;
}

function hasNamedValues(v: unknown): v is Record<string, unknown> {
  if (typeof v !== "object" || v === null) return false;
  // Each of the other checks is a call into Node.js.
  if (Object.getPrototypeOf(v) === Object.prototype) return true;
  return (
    !ArrayBuffer.isView(v) &&
    !types.isAnyArrayBuffer(v) &&
    !types.isMap(v) &&
    !types.isSet(v) &&
    !types.isPromise(v) &&
    !types.isBoxedPrimitive(v) &&
    !types.isDate(v) &&
    !RealNumber.is(v)
  );
}

/** A text with its parameters `v`. `number` is that of a statement in a batch. */
function bound(given: unknown, v: unknown, dates: Dates | undefined, number?: number): NativeSql {
  const sql = text(given, number === undefined ? "sql" : `statement ${number}: sql`);
  const values: Parameter[] = [];
  return [sql, bind(v, values, dates, number), values];
}

/** Whether the value has the shape `{ sql, params }` that the `sql` tag returns. */
function isWhole(v: unknown): v is { sql: unknown; params?: unknown } {
  if (typeof v !== "object" || v === null || !Object.hasOwn(v, "sql")) return false;
  return Object.keys(v).every((name) => name === "sql" || name === "params");
}

/** The first two arguments of a call: a text and its parameters, or both in one. */
export function statement(sql: unknown, given: unknown, dates: Dates | undefined): NativeSql {
  if (!isWhole(sql)) return bound(sql, given, dates);
  if (given !== undefined && given !== null) {
    throw new TypeError(
      "this statement already has parameters: pass null as params, then the options",
    );
  }
  return bound(sql.sql, sql.params, dates);
}

/** The statements of a batch. */
export function statements(list: unknown, dates: Dates | undefined): NativeSql[] {
  const shape =
    'executeBatch takes an array, or another iterable, whose items are "sql" or ["sql", params] or { sql, params }';
  if (typeof list !== "object" || list === null || !(Symbol.iterator in list)) {
    throw new TypeError(`${shape}; it was given ${describe(list)}`);
  }
  return Array.from(list as Iterable<unknown>, (item, i) => {
    if (typeof item === "string") return bound(item, null, dates, i + 1);
    if (isWhole(item)) return bound(item.sql, item.params, dates, i + 1);
    if (Array.isArray(item) && (item.length === 1 || item.length === 2)) {
      return bound(item[0], item[1], dates, i + 1);
    }
    throw new TypeError(`${shape}; item ${i + 1} is ${describe(item)}`);
  });
}

/** The parameters of `executeMany`. Each array would cost the addon several calls, so they share few. */
export function parameterRuns(rows: unknown, dates: Dates | undefined): ParameterRun[] {
  if (typeof rows !== "object" || rows === null || !(Symbol.iterator in rows)) {
    const shape =
      "executeMany takes an array, or another iterable, with the parameters of each run";
    throw new TypeError(`${shape}; it was given ${describe(rows)}`);
  }
  const runs: ParameterRun[] = [];
  let run: ParameterRun = [0, undefined, []];
  let number = 0;
  for (const row of rows as Iterable<unknown>) {
    const [count, usualNames, values] = run;
    const start = values.length;
    const names = bind(row, values, dates, ++number);
    const isAsWide = count > 0 && values.length - start === start / count;
    if (isAsWide && areSame(names, usualNames)) {
      run[0]++;
    } else {
      run = [1, names, values.splice(start)];
      runs.push(run);
    }
  }
  return runs;
}

/** Compares the names of two rows that have as many values. */
function areSame(names: string[] | undefined, others: string[] | undefined): boolean {
  if (names === undefined || others === undefined) return names === others;
  return names.every((name, i) => name === others[i]);
}

/** The addon reads arguments fastest, but takes only so many: see `src/variadic.rs`. */
const MAX_SPREAD = 32;

/** The last arguments of a `NativeSingleCall`. */
export function spread(values: Parameter[]): NativeParameters {
  return values.length <= MAX_SPREAD ? values : [values];
}

/** For statements that start later: the caller may reuse its buffers once the call has returned. */
export function copyBytes(statements: readonly (NativeSql | ParameterRun)[]): void {
  for (const [, , values] of statements) {
    values.forEach((each, i) => {
      // A detached array is empty, and cannot be copied.
      if (types.isUint8Array(each)) values[i] = new Uint8Array(each.length > 0 ? each : []);
    });
  }
}

/** From milliseconds to the seconds of the native addon; undefined and null stay undefined. */
export function duration(v: unknown, name: string, max = MAX_MS): number | undefined {
  if (v === undefined || v === null) return undefined;
  if (typeof v !== "number") {
    throw new TypeError(`${name} must be a number of milliseconds, not ${describe(v)}`);
  }
  if (!(v >= 0 && v <= max)) {
    throw new RangeError(
      `${name} must be a number of milliseconds from 0 to ${max}, not ${v}; leave it out for ` +
        "the default",
    );
  }
  return v / 1000;
}

/** Applies `check`, unless the value is undefined or null. */
export function optional<T>(
  v: unknown,
  name: string,
  check: (v: unknown, name: string) => T,
): T | undefined {
  return v === undefined || v === null ? undefined : check(v, name);
}

export function boolean(v: unknown, name: string): boolean {
  if (typeof v !== "boolean") {
    throw new TypeError(`${name} must be true or false, not ${describe(v)}`);
  }
  return v;
}

/** A path in the file system. */
export function path(v: unknown, name: string): string {
  if (typeof v !== "string" && !(v instanceof URL)) {
    throw new TypeError(`${name} must be a path (a string or a file: URL), not ${describe(v)}`);
  }
  const given = typeof v === "string" ? v : fileURLToPath(v);
  if (given.includes("\0")) {
    throw new TypeError(`${name} must be a path, which cannot contain a NUL character`);
  }
  return text(given, name);
}

/** A URL, as text. */
export function url(v: unknown, name: string): string {
  return v instanceof URL ? v.href : text(v, name);
}

/** A list of strings. */
export function addresses(v: unknown, name: string): string[] {
  if (!Array.isArray(v)) {
    throw new TypeError(`${name} must be an array of strings, not ${describe(v)}`);
  }
  return Array.from(v, (a: unknown) => text(a, `each item in ${name}`));
}

/** A size in bytes. */
export function bytes(v: unknown, name: string): number {
  if (typeof v !== "number") {
    throw new TypeError(`${name} must be a number of bytes, not ${describe(v)}`);
  }
  if (!Number.isSafeInteger(v) || v < 0) {
    throw new RangeError(`${name} must be a whole number of bytes, not ${v}`);
  }
  return v;
}

/** A count. */
export function count(v: unknown, name: string): number {
  if (typeof v !== "number") {
    throw new TypeError(`${name} must be a number, not ${describe(v)}`);
  }
  if (!Number.isInteger(v) || v < 0 || v > 0xffff_ffff) {
    throw new RangeError(`${name} must be a whole number, not ${v}`);
  }
  return v;
}

/** Creates a check for a non-negative safe integer. Its errors call the value `what`. */
export function wholeNumber(what: string) {
  return (v: unknown, name: string): number => {
    if (typeof v !== "number") {
      throw new TypeError(`${name} must be ${what}, not ${describe(v)}`);
    }
    if (!Number.isSafeInteger(v) || v < 0) {
      throw new RangeError(`${name} must be ${what}, a whole number, not ${v}`);
    }
    return v;
  };
}

/** An index in the log. */
export const logIndex = wholeNumber("an index in the log");
export const writeId = wholeNumber("the ID of a write");

/** Whether `v` is an instance without properties, such as a handle, a promise or a `Map`, which would pass for `{}`. */
export function isOpaque(v: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(v);
  // Not `Object.prototype`: the object may come from another realm.
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return !isPlain && Object.keys(v).length === 0;
}

/** An options object with only the keys in `allowed`. Undefined and null count as empty. */
export function options<K extends string>(
  v: unknown,
  call: string,
  allowed: readonly K[],
): { readonly [name in K]?: unknown } {
  if (v === undefined || v === null) return {};
  if (typeof v !== "object" || Array.isArray(v) || isOpaque(v)) {
    const found = Array.isArray(v) ? "an array" : describe(v);
    const keys = `{ ${allowed.join(", ")} }`;
    throw new TypeError(`the options of ${call} must be an object, not ${found}: pass ${keys}`);
  }
  const copy: { [name in K]?: unknown } = {};
  for (const name of Object.keys(v)) {
    if (!(allowed as readonly string[]).includes(name)) {
      const advice = (allowed as readonly string[]).includes(`${name}Ms`)
        ? `say ${name}Ms, in milliseconds`
        : `it has ${allowed.join(", ")}`;
      throw new TypeError(`${call} has no option '${name}'; ${advice}`);
    }
    copy[name as K] = (v as Record<string, unknown>)[name];
  }
  return copy;
}

/** An `AbortSignal`; undefined and null stay undefined. */
export function signal(v: unknown): AbortSignal | undefined {
  if (v === undefined || v === null) return undefined;
  // Not `instanceof`: it may come from another realm, or a polyfill.
  const s = v as AbortSignal;
  if (
    typeof s !== "object" ||
    typeof s.aborted !== "boolean" ||
    typeof s.addEventListener !== "function" ||
    typeof s.removeEventListener !== "function"
  ) {
    throw new TypeError(`signal must be an AbortSignal, not ${describe(v)}`);
  }
  return s;
}

/** The signal of a call that has no other option. */
export function signalOption(v: unknown, call: string): AbortSignal | undefined {
  return v === undefined ? undefined : signal(options(v, call, ["signal"]).signal);
}

/** The options of `load`. */
export function loadOptions(v: unknown, call: string) {
  const o = options(v, call, ["key", "signal"]);
  return { key: optional(o.key, "key", text), signal: signal(o.signal) };
}

/** The options of a call that has only a timeout and a signal. */
export function callOptions(v: unknown, call: string) {
  const o = options(v, call, ["timeoutMs", "signal"]);
  return { timeout: duration(o.timeoutMs, "timeoutMs"), signal: signal(o.signal) };
}

function texts(v: unknown, name: string): object {
  if (typeof v !== "object" || v === null || Symbol.iterator in v) {
    throw new TypeError(`${name} must be an object of strings, not ${describe(v)}`);
  }
  return Object.fromEntries(Object.entries(v).map(([k, it]) => [k, text(it, `${name}.${k}`)]));
}

function date(v: unknown, name: string): number {
  if (!types.isDate(v) || Number.isNaN(v.getTime())) {
    throw new TypeError(`${name} must be a valid Date, not ${describe(v)}`);
  }
  return v.getTime();
}

type Group = keyof typeof OPTIONS;

const CHECKS: Record<(typeof OPTIONS)[Group][number][2], (v: unknown, name: string) => unknown> = {
  addresses,
  bool: boolean,
  bytes,
  duration,
  enum: text,
  index: logIndex,
  map: texts,
  path,
  text,
  time: date,
  u32: count,
  url,
  Backups: (v, name) => checkGroup("Backups", options(v, name, namesOf("Backups"))),
  Restore: (v, name) => checkGroup("Restore", options(v, name, namesOf("Restore"))),
};

function namesOf(group: Group): string[] {
  return OPTIONS[group].map(([name]) => name);
}

/** Checks the options that are given, and the required `url`. Durations become seconds. */
function checkGroup(group: Group, given: Record<string, unknown>): object {
  const checked: Record<string, unknown> = {};
  for (const [name, nativeName, check] of OPTIONS[group]) {
    const v = given[name];
    if ((v === undefined || v === null) && check !== "url") continue;
    checked[nativeName] = CHECKS[check](v, name);
  }
  return checked;
}

/**
 * Creates the check for a call's options: the fields of the core's `group` except `omit`,
 * and the `extra` ones. Of these it checks only `signal`.
 */
function optionsOf(group: Group, extra: string[], omit?: string) {
  const names = [...namesOf(group).filter((name) => name !== omit), ...extra];
  return (v: unknown, call: string) => {
    const given = options(v, call, names);
    return { given, native: checkGroup(group, given), signal: signal(given.signal) };
  };
}

export const writeOptions = optionsOf("WriteOptions", ["signal"]);
export const streamOptions = optionsOf("ReadOptions", ["signal"]);
export const queryOptions = optionsOf("ReadOptions", ["signal"], "idleTimeoutMs");
export const querySyncOptions = optionsOf("ReadOptions", [], "idleTimeoutMs");
export const sessionOptions = optionsOf("SessionOptions", ["busyTimeoutMs"]);
export const backupOptions = optionsOf("BackupOptions", ["progress", "signal"]);

const anyTransactionOptions = optionsOf("TransactionOptions", ["signal"]);

/** `native` is undefined if it would have only `readOnly`, because it is slow to check and to read. */
export function transactionOptions(v: unknown) {
  if (v === undefined) return { readOnly: false, native: undefined, signal: undefined };
  if (hasOnlyReadOnly(v)) return { readOnly: v.readOnly, native: undefined, signal: undefined };
  const { given, native, signal } = anyTransactionOptions(v, "transaction");
  const hasOthers = Object.keys(native).some((name) => name !== "readOnly");
  return { readOnly: given.readOnly === true, native: hasOthers ? native : undefined, signal };
}

function hasOnlyReadOnly(v: unknown): v is { readOnly: boolean } {
  if (typeof v !== "object" || v === null || Array.isArray(v)) return false;
  const names = Object.keys(v);
  return (
    names.length === 1 &&
    names[0] === "readOnly" &&
    typeof (v as { readOnly: unknown }).readOnly === "boolean"
  );
}

/** A data directory. */
export function directory(dir: unknown): string {
  return path(dir, "dir");
}

/** The directory and the `NodeOptions` of a real driver. */
export function config(dir: unknown, v: unknown): object {
  return { dir: directory(dir), ...checkGroup("Config", options(v, "node", namesOf("Config"))) };
}

/** A real driver ignores options that it does not know, so it would not report one of the node. */
export function refuseNodeOptions(driverOptions: object | undefined): void {
  if (typeof driverOptions === "object" && driverOptions !== null && isOpaque(driverOptions)) {
    throw new TypeError(
      `the options must be an object, not ${describe(driverOptions)}: pass an open database as the first argument`,
    );
  }
  const misplaced = Object.entries(driverOptions ?? {})
    .filter(([name, value]) => value !== undefined && name !== "consistency")
    .map(([name]) => name)
    .filter((name) => namesOf("Config").includes(name))
    .join(", ");
  if (misplaced) {
    throw new TypeError(`put the options of the node under 'node': { node: { ${misplaced} } }`);
  }
}

/** The directory and the options of `open`. */
export function openOptions(
  dir: unknown,
  v: unknown,
): { native: OpenOptions; dates: Dates | undefined; signal: AbortSignal | undefined } {
  const o = options(v, "open", [...namesOf("Config"), "bigint", "dates", "signal"]);
  const config = { dir: directory(dir), ...checkGroup("Config", o) };
  const bigint = optional(o.bigint, "bigint", boolean);
  return {
    native: bigint === undefined ? { config } : { config, bigint },
    dates: datesOption(o.dates),
    signal: signal(o.signal),
  };
}
