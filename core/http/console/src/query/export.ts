import { toText, typeOf, type Value } from "../values";

/** RFC 4180. Text is always quoted, so NULL differs from the empty text. Blobs are hexadecimal. */
export function toCsv(columns: string[], rows: Value[][]): string {
  const field = (value: Value) =>
    typeof value === "string" ? `"${value.replaceAll('"', '""')}"` : toText(value);
  return [columns, ...rows].map((row) => `${row.map(field).join(",")}\r\n`).join("");
}

/** An array of objects. Numbers keep all their digits, and blobs are `{"blob": BASE64}`. */
export function toJson(columns: string[], rows: Value[][]): string {
  const keys = uniqueNames(columns).map((name) => JSON.stringify(name));
  const field = (value: Value) =>
    ["integer", "real"].includes(typeOf(value)) ? toText(value) : JSON.stringify(value);
  const objects = rows.map(
    (row) => `\n  {${row.map((value, i) => `${keys[i]}: ${field(value)}`).join(", ")}}`,
  );
  return `[${objects.join(",")}\n]\n`;
}

function uniqueNames(columns: string[]): string[] {
  const names = new Set<string>();
  for (const column of columns) {
    let name = column;
    for (let i = 2; names.has(name); i++) name = `${column}:${i}`;
    names.add(name);
  }
  return [...names];
}
