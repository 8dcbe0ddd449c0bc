/** The stored form of `Date` parameters. SQLite has no date type. */

import { types } from "node:util";
import type { Dates } from "./types.js";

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

/** The form that all languages store (docs/guides/types.md). */
function sqliteTime(iso: string, place: string): string {
  if (!/^\d/.test(iso)) throw new RangeError(`${place}: the year must be from 0 to 9999`);
  return iso.replace("T", " ").replace(/(\.000)?Z$/, "");
}
