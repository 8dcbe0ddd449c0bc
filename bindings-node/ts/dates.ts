/** The stored form of a `Date`. SQLite has no date type. */

import { inspect, types } from "node:util";
import { native } from "./native.js";
import type { Dates, Value } from "./types.js";

/** The value of the option `dates`; undefined and null stay undefined. */
export function datesOption(v: unknown): Dates | undefined {
  if (v === undefined || v === null) return undefined;
  if (v === "iso" || v === "ms" || v === "seconds") return v;
  throw new TypeError('the option dates must be "iso", "ms" or "seconds"');
}

/** Converts a `Date`, else returns undefined. Numbers are bigints, so they bind as INTEGER. */
export function storedDate(
  v: unknown,
  dates: Dates | undefined,
  place: string,
): string | bigint | undefined {
  if (!types.isDate(v)) return undefined;
  const ms = Date.prototype.getTime.call(v);
  if (Number.isNaN(ms)) throw new RangeError(`${place}: the Date is invalid`);
  if (dates === undefined) return sqliteTime(new Date(ms).toISOString(), place);
  if (dates === "iso") return new Date(ms).toISOString();
  return BigInt(dates === "ms" ? ms : Math.floor(ms / 1000));
}

/**
 * Reads a stored time. Text without an offset is in UTC, as in SQLite, whereas `new Date(text)` would
 * take it for local time. A number needs its unit, `"ms"` or `"seconds"` since 1970. NULL stays null.
 *
 * @throws RangeError If the text is not a time in ISO 8601, or the number is out of range.
 * @throws TypeError For another type, or a number without a unit.
 */
export function toDate(value: string | number | bigint, dates?: Dates): Date;
export function toDate(value: Value | undefined, dates?: Dates): Date | null;
export function toDate(value: unknown, dates?: Dates): Date | null {
  if (value === null) return null;
  const date = new Date(millisecondsOf(value, dates));
  if (Number.isNaN(date.getTime())) throw new RangeError(`${inspect(value)} is not a time`);
  return date;
}

function millisecondsOf(value: unknown, dates: unknown): number {
  if (typeof value === "string") return native.parseTime(value) ?? NaN;
  if (typeof value !== "number" && typeof value !== "bigint") {
    throw new TypeError(`toDate takes text, a number or null, not ${inspect(value)}`);
  }
  if (dates === "ms") return Number(value);
  if (dates === "seconds") return Number(value) * 1000;
  throw new TypeError('a number needs its unit: toDate(value, "ms") or toDate(value, "seconds")');
}

/** The form that all languages store (docs/guides/queries.md#stored-forms). */
function sqliteTime(iso: string, place: string): string {
  if (!/^\d/.test(iso)) throw new RangeError(`${place}: the year must be from 0 to 9999`);
  return iso.replace("T", " ").replace(/(\.000)?Z$/, "");
}
