/** The callbacks through which Drizzle's `sqlite-proxy` driver runs SQL. Their shape changed in 1.0. */

import type { Param, Row } from "../types.js";
import type { Connection, Executed } from "./connection.mjs";

/** The result of a query without `returning()`, in libSQL's format. */
export interface RunResult {
  readonly columns: readonly string[];
  /** As CREATE TABLE has them; empty for an expression. */
  readonly columnTypes: readonly string[];
  readonly rows: Row[];
  /** Reading this before COMMIT can cause a conflict. */
  readonly rowsAffected: number;
  /**
   * The last rowid inserted by this statement or earlier in its batch, or 0. Reading it before
   * COMMIT can cause a conflict.
   */
  readonly lastInsertRowid: bigint;
}

type Method = "run" | "all" | "get" | "values";
type RowMode = "array" | "object";

/** A query in a batch. Drizzle 0.45 gives no `rowMode`. */
export interface Query {
  sql: string;
  params: Param[];
  method: Method;
  rowMode?: RowMode;
}

function runResult(executed: Executed): RunResult {
  const { rows } = executed;
  return {
    columns: rows.columns,
    columnTypes: rows.declaredTypes.map((type) => type ?? ""),
    rows,
    get rowsAffected() {
      return executed.rowsAffected;
    },
    get lastInsertRowid() {
      return BigInt(executed.lastInsertRowid);
    },
  };
}

function result(executed: Executed, method: Method, mode?: RowMode): unknown {
  if (method === "run") return runResult(executed);
  const rows = mode === "object" && method !== "values" ? executed.rows : executed.rows.arrays;
  return method === "get" ? rows[0] : rows;
}

/** For Drizzle 1.0: a function for each method. */
export function executors(connection: Connection) {
  const executor = (method: Method) => async (sql: string, params: Param[], mode?: RowMode) =>
    result(await connection.execute(sql, params), method, mode);
  const batch = async (queries: Query[]) => {
    const all = await connection.batch(queries);
    return queries.map(({ method, rowMode }, i) => result(all[i] as Executed, method, rowMode));
  };
  return { run: executor("run"), all: executor("all"), get: executor("get"), batch };
}

/** For Drizzle 0.45: one function, which wraps rows in `{ rows }`. */
export function callback(connection: Connection) {
  return async (sql: string, params: Param[], method: Method, mode?: RowMode) => {
    const rows = result(await connection.execute(sql, params), method, mode);
    return method === "run" ? rows : { rows };
  };
}

/** For batches in Drizzle 0.45. `objects` is the result if the query is raw SQL. */
export function batchCallback(connection: Connection) {
  return async (queries: Query[]) => {
    const all = await connection.batch(queries);
    return queries.map(({ method }, i) => {
      const executed = all[i] as Executed;
      if (method === "run") return runResult(executed);
      return { rows: result(executed, method), objects: result(executed, method, "object") };
    });
  };
}
