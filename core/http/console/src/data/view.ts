// Stores a table's filters, order and page in the URL.

import { link } from "../route";
import { OPERATORS, type View } from "./statements";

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
