import { isInvalidText, toText, typeOf, type Value } from "../values";

/** Where a spreadsheet may begin a formula. Some also split fields at semicolons or tabs. */
const FORMULA = /(?<=^|[;\t])(?=[\s"]*[=+\-@＝＋－＠])/g;

const isNumber = (value: Value) => ["integer", "real"].includes(typeOf(value));
/** JSON has no infinity, but parsers round this number to it. */
const numeral = (value: Value) => toText(value).replace("Infinity", "9e999");

/**
 * RFC 4180. Text is always quoted, so NULL differs from the empty text. Blobs are hexadecimal.
 * Quotes do not stop a formula, so an apostrophe precedes it.
 */
export function toCsv(columns: string[], rows: Value[][]): string {
  const field = (value: Value) =>
    typeof value === "string"
      ? `"${value.replace(FORMULA, "'").replaceAll('"', '""')}"`
      : numeral(value);
  return [columns, ...rows].map((row) => `${row.map(field).join(",")}\r\n`).join("");
}

/** An array of objects. Numbers keep all their digits, and blobs are `{"blob": BASE64}`. */
export function toJson(columns: string[], rows: Value[][]): string {
  const keys = uniqueNames(columns).map((name) => JSON.stringify(name));
  const field = (value: Value) =>
    isNumber(value)
      ? numeral(value)
      : JSON.stringify(isInvalidText(value) ? { blob: value.blob } : value);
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
