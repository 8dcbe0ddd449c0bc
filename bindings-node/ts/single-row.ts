/**
 * A write with RETURNING commits after its last row. The real drivers' `get` stops at the first and
 * ignores a failure of the commit, so for such a statement we make it call `all` instead.
 */

/** A WITH query that merely contains these words is taken for one, and reads all its rows. */
export function isWriteWithRows(sql: string): boolean {
  const isWrite = !/^\s*select\b/i.test(sql) && /\b(into|update|delete)\b/i.test(sql);
  return isWrite && /\breturning\b/i.test(sql);
}

/** The replacement for `get`. */
export function firstOfAll<Row>(
  this: { all(...parameters: unknown[]): Row[] },
  ...parameters: unknown[]
): Row | undefined {
  return this.all(...parameters)[0];
}
