// The SQL for browsing and editing a table.

import type { SchemaObject } from "../api/schema";
import type { Statement } from "../api/sql";
import type { Sort } from "../ui/Grid";
import { isInvalidText, NUMBER, toText, typeOf, type Value } from "../values";
import { containsPatterns } from "./contains";

export const OPERATORS = [
  "=",
  "!=",
  "<",
  "<=",
  ">",
  ">=",
  "contains",
  "is null",
  "is not null",
] as const;

export interface Filter {
  column: string;
  operator: (typeof OPERATORS)[number];
  value: string;
}

export interface View {
  filters: Filter[];
  sort?: Sort;
  offset: number;
}

export type Field = [column: string, value: Value];

export interface StoredRow {
  key: Field[];
  values: Value[];
}

/** More than a cell displays, so a shortened value always ends with an ellipsis. */
export const FETCHED_LENGTH = 200;
const COMMON_VALUES = 20;

const quote = (name: string) => `"${name.replaceAll('"', '""')}"`;
const literal = (text: string) => `'${text.replaceAll("'", "''")}'`;

/** The columns that identify a row. A table without any cannot be edited. */
export function keyColumns({ type, columns, withoutRowid }: SchemaObject): string[] {
  if (type !== "table" || !columns.length) return [];
  if (withoutRowid) {
    return columns
      .filter((column) => column.primaryKey)
      .sort((a, b) => a.primaryKey - b.primaryKey)
      .map(({ name }) => name);
  }
  // Other primary keys may be NULL in several rows. A column can hide each name of the rowid.
  return ["rowid", "_rowid_", "oid"]
    .filter((alias) => !columns.some(({ name }) => name.toLowerCase() === alias))
    .slice(0, 1);
}

/** Except for a text column, a filter's value may be a number, x'blob' or 'text' as in SQL. */
function isLiteral({ columns }: SchemaObject, column: string, value: string): boolean {
  const textual = columns.some(({ name, type }) => name === column && /CHAR|CLOB|TEXT/i.test(type));
  return !textual && (NUMBER.test(value) || /^(x'([\da-f]{2})*'|'([^']|'')*')$/i.test(value));
}

/** The filter that finds a stored value. */
export function equalTo(table: SchemaObject, column: string, stored: Value): Filter {
  let value = toText(stored);
  if (typeOf(stored) === "blob") value = `x'${value}'`;
  if (typeOf(stored) === "text" && isLiteral(table, column, value)) value = literal(value);
  return { column, operator: stored === null ? "is null" : "=", value };
}

function condition(table: SchemaObject, { column, operator, value }: Filter): string {
  const name = quote(column);
  if (operator.startsWith("is")) return `${name} ${operator.toUpperCase()}`;
  if (operator === "contains") {
    const tests = containsPatterns(value).map(
      (pattern) => `CAST(${name} AS TEXT) GLOB ${literal(pattern)}`,
    );
    return `(${tests.join(" OR ")})`;
  }
  const bare = isLiteral(table, column, value);
  return `${name} ${operator} ${bare ? value : literal(value)}`;
}

function from(table: SchemaObject, filters: Filter[]): string {
  const where = filters.map((filter) => condition(table, filter)).join(" AND ");
  return `FROM ${quote(table.name)}${where && `\nWHERE ${where}`}`;
}

function orderBy(sort: Sort | undefined, key: string[]): string {
  const terms = (sort ? [sort.column, ...key] : key).map(
    (name) => quote(name) + (sort?.descending ? " DESC" : ""),
  );
  return terms.length ? `\nORDER BY ${terms.join(", ")}` : "";
}

export const selectAll = (table: SchemaObject, { filters, sort }: View) =>
  `SELECT * ${from(table, filters)}${orderBy(sort, [])}`;

export const selectCount = (table: SchemaObject, { filters }: View) =>
  `SELECT count(*) ${from(table, filters)}`;

/** Selects the most frequent values and their counts, except values too long for a filter. */
export const selectCommon = (table: SchemaObject, filters: Filter[], column: string) =>
  `SELECT ${quote(column)}, count(*) ${from(table, filters)}
  GROUP BY 1 HAVING ifnull(length(${quote(column)}), 0) < ${FETCHED_LENGTH}
  ORDER BY 2 DESC, 1 LIMIT ${COMMON_VALUES}`;

const previews = ({ columns }: SchemaObject) =>
  columns
    .map(({ name }) => quote(name))
    .map(
      (name) =>
        `iif(length(${name}) > ${FETCHED_LENGTH}, substr(${name}, 1, ${FETCHED_LENGTH}), ${name})`,
    );

/** Selects the columns and then the key. Long values are shortened if the key can fetch them later. */
export function selectPage(
  table: SchemaObject,
  { filters, sort, offset }: View,
  limit: number,
): string {
  const key = keyColumns(table);
  const list = key.length ? [...previews(table), ...key.map(quote)].join(", ") : "*";
  return `SELECT ${list} ${from(table, filters)}${orderBy(sort, key)} LIMIT ${limit} OFFSET ${offset}`;
}

const matches = (fields: Field[], collation = "") =>
  fields.map(
    ([name, value]) =>
      `${quote(name)}${collation} IS ${isInvalidText(value) ? "CAST(? AS TEXT)" : "?"}`,
  );
const values = (fields: Field[]) =>
  fields.map(([, value]) => (isInvalidText(value) ? { blob: value.blob } : value));

/** Selects the columns, and then their previews as in `selectPage`. */
export function selectRow(table: SchemaObject, key: Field[]): Statement {
  const list = [...table.columns.map(({ name }) => quote(name)), ...previews(table)].join(", ");
  return [
    `SELECT ${list} FROM ${quote(table.name)} WHERE ${matches(key).join(" AND ")}`,
    ...values(key),
  ];
}

/** A new row can get the key of a deleted one, so only all values together identify a row. */
function whereUnchanged({ columns }: SchemaObject, row: StoredRow): Statement {
  const stored = row.values.map((value, i): Field => [columns[i]!.name, value]);
  const tests = [...matches(row.key), ...matches(stored, " COLLATE BINARY")];
  return [`WHERE ${tests.join(" AND ")}`, ...values([...row.key, ...stored])];
}

export function insertRow(table: SchemaObject, fields: Field[]): Statement {
  const content = fields.length
    ? `(${fields.map(([name]) => quote(name))}) VALUES (${fields.map(() => "?")})`
    : "DEFAULT VALUES";
  return [`INSERT INTO ${quote(table.name)} ${content}`, ...values(fields)];
}

export function updateRow(table: SchemaObject, fields: Field[], row: StoredRow): Statement {
  const [where, ...expected] = whereUnchanged(table, row);
  const assignments = fields.map(([name]) => `${quote(name)} = ?`).join(", ");
  return [
    `UPDATE ${quote(table.name)} SET ${assignments} ${where}`,
    ...values(fields),
    ...expected,
  ];
}

export function deleteRow(table: SchemaObject, row: StoredRow): Statement {
  const [where, ...expected] = whereUnchanged(table, row);
  return [`DELETE FROM ${quote(table.name)} ${where}`, ...expected];
}
