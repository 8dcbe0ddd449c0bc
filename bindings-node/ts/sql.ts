/** The tag `sql`: a statement as a template, whose values become parameters and never text. */

import { describe, text } from "./arguments.js";
import type { Param, Sql } from "./types.js";

/** What the tag gives. Only one of these is taken for text where it stands in another: no object from outside is. */
class Fragment implements Sql {
  readonly sql: string;
  readonly params: readonly Param[];
  readonly #isOurs = true;

  constructor(sql: string, params: readonly Param[]) {
    this.sql = sql;
    this.params = params;
  }

  static is(value: unknown): value is Fragment {
    return typeof value === "object" && value !== null && #isOurs in value && value.#isOurs;
  }
}

/** The values, each with the text that `after` gives for its place. */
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
 * Makes a statement for `execute`, `query` and their like: ``node.query(sql`SELECT * FROM t WHERE id = ${id}`)``. What it
 * gives may stand in another one.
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

/** The name of a table or a column, quoted: in backticks, as in double quotes an unknown one could be taken for a text. */
sql.identifier = (name: string): Fragment =>
  new Fragment(`\`${text(name, "an identifier").replaceAll("`", "``")}\``, []);
