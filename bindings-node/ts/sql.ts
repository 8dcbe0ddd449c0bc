/** The tag `sql`: a statement as a template, whose values become parameters and never text. */

import { describe, text } from "./arguments.js";
import type { Param, Sql } from "./types.js";

/** The result of the tag. Only instances of this class are spliced in as SQL; other objects never are. */
class Fragment implements Sql {
  readonly sql: string;
  readonly params: readonly Param[];
  readonly #brand = true;

  constructor(sql: string, params: readonly Param[]) {
    this.sql = sql;
    this.params = params;
  }

  static is(value: unknown): value is Fragment {
    return typeof value === "object" && value !== null && #brand in value && value.#brand;
  }
}

/** The values, each with the text that `after` returns for its place. */
function joined(
  first: string,
  values: readonly (Param | Fragment)[],
  after: (place: number) => string,
): Fragment {
  const parts = values.map((value) => (Fragment.is(value) ? value : new Fragment("?", [value])));
  return new Fragment(
    first + parts.map((part, i) => part.sql + after(i)).join(""),
    parts.flatMap((part) => part.params),
  );
}

/**
 * Builds a parameterized statement: ``node.query(sql`SELECT * FROM t WHERE id = ${id}`)``.
 * Fragments can be nested.
 */
export function sql(strings: TemplateStringsArray, ...values: (Param | Fragment)[]): Fragment {
  if (!Array.isArray(strings?.raw)) {
    throw new TypeError("sql is the tag of a template, sql`SELECT ${value}`, and is not called");
  }
  const part = (i: number) => text(strings[i], "the text of a template");
  return joined(part(0), values, (i) => part(i + 1));
}

/** Values, or fragments, with commas between them: ``sql`id IN (${sql.join(ids)})` ``. */
sql.join = (values: readonly (Param | Fragment)[]): Fragment => {
  if (!Array.isArray(values))
    throw new TypeError(`sql.join takes an array, not ${describe(values)}`);
  return joined("", values, (i) => (i + 1 < values.length ? ", " : ""));
};

/**
 * Quotes a table or column name. It uses backticks, because SQLite may read an unknown
 * double-quoted name as a string.
 */
sql.identifier = (name: string): Fragment =>
  new Fragment(`\`${text(name, "an identifier").replaceAll("`", "``")}\``, []);
