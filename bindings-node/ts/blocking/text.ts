/** Substitutes text for the parameters of a statement. */

import { type Plain, native } from "../native.js";

/** Replaces each parameter with `render(index)`. Indexes start at 0. */
export function withParameters(sql: string, render: (index: number) => string): string {
  const segments = native.splitAtParameters(sql);
  return segments.map((part) => (typeof part === "number" ? render(part) : part)).join("");
}

/** The core binds by name or by position, so a statement that mixes both is rewritten with `?N`. */
export function bindable(
  sql: string,
  parameters: readonly (string | null)[],
): [text: string, names: string[] | null] {
  const named = parameters.filter((name): name is string => name !== null && name[0] !== "?");
  if (named.length === 0) return [sql, null];
  if (named.length === parameters.length) return [sql, named];
  return [withParameters(sql, (index) => `?${index + 1} `), null];
}

/** A value as a SQL literal for display. TEXT and BLOB are cut after `limit` bytes. */
export function literal(value: Plain, limit = Infinity): string {
  if (value === null || Number.isNaN(value)) return "NULL";
  if (typeof value === "bigint") return String(value);
  if (typeof value === "number") {
    if (!Number.isFinite(value)) return value < 0 ? "-Inf" : "Inf";
    return String(value).replace(/^(-?\d+)(e|$)/, "$1.0$2");
  }
  const bytes = Buffer.from(value);
  let end = Math.min(limit, bytes.length);
  // Do not split a character.
  while (typeof value === "string" && ((bytes[end] ?? 0) & 0xc0) === 0x80) end += 1;
  const shown =
    typeof value === "string"
      ? `'${bytes.toString("utf8", 0, end).replaceAll("'", "''")}'`
      : `x'${bytes.toString("hex", 0, end)}'`;
  return end < bytes.length ? `${shown}/*+${bytes.length - end} bytes*/` : shown;
}
