// Stores a table's filters, order and page in the URL.

import type { Column, SchemaObject } from "../api/schema";
import { link } from "../route";
import { isInvalidText, toText, type Value } from "../values";
import { equalTo, FETCHED_LENGTH, OPERATORS, type View } from "./statements";

/** Anyone can write a link, so the parts that go into SQL unquoted are validated. */
export function parseView(params: URLSearchParams): View {
  const column = params.get("sort");
  const offset = Number(params.get("offset"));
  return {
    filters: params.getAll("column").map((column, i) => ({
      column,
      operator: OPERATORS.find((known) => known === params.getAll("op")[i]) ?? "=",
      value: params.getAll("value")[i] ?? "",
    })),
    sort: column === null ? undefined : { column, descending: params.has("desc") },
    offset: Number.isSafeInteger(offset) && offset > 0 ? offset : 0,
  };
}

export function viewLink(table: string, { filters, sort, offset }: View): string {
  const params = new URLSearchParams({ table });
  for (const { column, operator, value } of filters) {
    params.append("column", column);
    params.append("op", operator);
    params.append("value", value);
  }
  if (sort) params.set("sort", sort.column);
  if (sort?.descending) params.set("desc", "1");
  if (offset) params.set("offset", String(offset));
  return link("data", params);
}

/** Links to the row that a foreign key refers to, unless `value` may have been shortened. */
export function parentLink(schema: SchemaObject[], { references }: Column, value: Value) {
  if (!references || !value || isInvalidText(value) || toText(value).length >= FETCHED_LENGTH)
    return undefined;
  const same = (a: string, b: string) => a.toLowerCase() === b.toLowerCase();
  const parent = schema.find(({ type, name }) => type === "table" && same(name, references.table));
  const key = parent?.columns.find(({ name, primaryKey }) =>
    references.column ? same(name, references.column) : primaryKey,
  );
  return (
    parent &&
    key &&
    viewLink(parent.name, { filters: [equalTo(parent, key.name, value)], offset: 0 })
  );
}
