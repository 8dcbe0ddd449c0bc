/** The text of a statement, as far as a driver has to look at it: where its parameters stand. */

import type { Plain } from "../native.js";

// What may hold something that looks like a parameter, or a parameter.
const PARAMETER =
  /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*[^]*?(?:\*\/|$)|[\w\x80-\uffff][\w$\x80-\uffff]*|(\?\d*|[:@$][\w$\x80-\uffff]+)/g;
const BLANKS = /[\s;]+|--[^\n]*|\/\*[^]*?(?:\*\/|$)/y;

/** Whether there is nothing but blanks, semicolons and comments. */
export function isBlank(sql: string): boolean {
  BLANKS.lastIndex = 0;
  while (BLANKS.lastIndex < sql.length) if (!BLANKS.test(sql)) return false;
  return true;
}

/** Puts what `written` gives for its place, from 0, where each parameter stands. `names` are SQLite's for these places. */
export function withParameters(
  sql: string,
  names: readonly (string | null)[],
  written: (place: number) => string,
): string {
  let last = -1;
  return sql.replace(PARAMETER, (token, name: string | undefined) => {
    if (name === undefined) return token;
    const place =
      name === "?" ? last + 1 : name[0] === "?" ? Number(name.slice(1)) - 1 : names.indexOf(name);
    last = Math.max(last, place);
    return place < 0 ? token : written(place);
  });
}

/** A value as SQL, for people to read; of a text or BLOB `most` bytes. */
export function literal(value: Plain, most = Infinity): string {
  if (value === null || Number.isNaN(value)) return "NULL";
  if (typeof value === "bigint") return String(value);
  if (typeof value === "number") {
    if (!Number.isFinite(value)) return value < 0 ? "-Inf" : "Inf";
    return String(value).replace(/^(-?\d+)(e|$)/, "$1.0$2");
  }
  const bytes = Buffer.from(value);
  let end = Math.min(most, bytes.length);
  // Not within a character.
  while (typeof value === "string" && ((bytes[end] ?? 0) & 0xc0) === 0x80) end += 1;
  const shown =
    typeof value === "string"
      ? `'${bytes.toString("utf8", 0, end).replaceAll("'", "''")}'`
      : `x'${bytes.toString("hex", 0, end)}'`;
  return end < bytes.length ? `${shown}/*+${bytes.length - end} bytes*/` : shown;
}
