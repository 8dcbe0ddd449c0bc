import type { Value } from "../values";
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
  return (await send("query", [statement], { level }, signal)).map(check)[0]?.values ?? [];
}

/** Returns the number of rows that one statement changed, or throws its error. */
export async function execute(statement: Statement): Promise<number> {
  return (await send("execute", [statement], {})).map(check)[0]?.rows_affected ?? 0;
}
