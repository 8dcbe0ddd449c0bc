import { textFromHex, type Value } from "../values";
import { ApiError, request } from "./http";
import type { Failure, Result, Results } from "./types";

export type Statement = [sql: string, ...parameters: Value[]];

export const errorOf = ({ error, code }: Failure) =>
  error ? new ApiError(error, code) : undefined;

export function check<T extends Failure>(result: T): T {
  if (result.error) throw errorOf(result);
  return result;
}

/** Runs statements. A statement that fails has a result with an `error`. */
export async function send(
  endpoint: "query" | "execute" | "request",
  statements: Statement[],
  flags: Record<string, string>,
  signal?: AbortSignal,
): Promise<Result[]> {
  const path = `/db/${endpoint}?${new URLSearchParams({ exact: "", ...flags })}`;
  const response = await request("POST", path, { body: statements, signal });
  const { results = [], error, code }: Results = await response.json();
  const reported = !error || results.some((result) => result.error === error);
  return reported ? results : [...results, { error, code }];
}

/** Returns the rows of one statement, or throws its error. */
export async function query(
  statement: Statement,
  level: string,
  signal?: AbortSignal,
): Promise<Value[][]> {
  const results = await send("query", [statement], { level }, signal);
  const recovered = await recoverText(results, statement, { level }, signal);
  return recovered.map(check)[0]?.values ?? [];
}

/**
 * The node refuses a whole result for one TEXT that is not UTF-8. If that happened, this reads the
 * rows again with all text in hexadecimal. It cannot write, and keeps the error if `sql` is no SELECT.
 */
export async function recoverText(
  results: Result[],
  [sql, ...parameters]: Statement,
  flags: { level: string; max_rows?: string },
  signal?: AbortSignal,
): Promise<Result[]> {
  if (results[0]?.code !== "SQL_INVALID_UTF8") return results;
  const read = async (sql: string) =>
    (await send("query", [[sql, ...parameters]], flags, signal))[0];
  const first = (limit: number) => `SELECT * FROM (${sql}) LIMIT ${limit}`;
  const columns = (await read(first(0)))?.columns;
  if (!columns) return results;
  const names = columns.map((_, i) => `c${i}`);
  const encoded = names.map((name) => `iif(typeof(${name}) = 'text', hex(${name}), ${name})`);
  // An extra row lets the node report that it has cut the result.
  const rows = first(flags.max_rows ? Number(flags.max_rows) + 1 : -1);
  const result = await read(
    `WITH "stored rows"(${names}) AS MATERIALIZED (${rows}) SELECT ${encoded} FROM "stored rows"`,
  );
  const values = result?.values?.map((row) =>
    row.map((value) => (typeof value === "string" ? textFromHex(value) : value)),
  );
  return [{ ...result, columns, values }];
}

/** Returns the number of rows that one statement changed, or throws its error. */
export async function execute(statement: Statement): Promise<number> {
  return (await send("execute", [statement], {})).map(check)[0]?.rows_affected ?? 0;
}
