/**
 * A write with RETURNING commits after its last row. The real drivers' `get` stops at the first and
 * ignores a failure of the commit, so for such a statement we make it call `all` instead.
 */

/** The parts of SQL in which a keyword can hide, and its words. Other characters are skipped. */
const TOKENS = new RegExp(
  [
    /--[^\n]*|\/\*[^]*?(?:\*\/|$)/, // A comment.
    /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/, // A string or a quoted name.
    /\?\d*|[$@:#][\w$\u0080-\uffff]+(?:\([^\s)]*)?/, // A parameter.
    /[\w$\u0080-\uffff]+/, // A word.
  ]
    .map((pattern) => pattern.source)
    .join("|"),
  "g",
);

/** RETURNING is a reserved word, and only a write can have it. */
export function isWriteWithRows(sql: string): boolean {
  // This only saves most statements from being split into tokens.
  if (!/returning/i.test(sql)) return false;
  const tokens = sql.match(TOKENS) ?? [];
  return tokens.some((token) => token.toLowerCase() === "returning");
}

/** The replacement for `get`. */
export function firstOfAll<Row>(
  this: { all(...parameters: unknown[]): Row[] },
  ...parameters: unknown[]
): Row | undefined {
  return this.all(...parameters)[0];
}
