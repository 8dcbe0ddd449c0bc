/** `Query`: a Drizzle query and the mapping of its result. */

import * as orm from "drizzle-orm";
import { type PreparedQueryConfig, SQLitePreparedQuery } from "drizzle-orm/sqlite-core";
import type { SQLiteSession, SelectedFieldsOrdered } from "drizzle-orm/sqlite-core";
import type { Cache } from "drizzle-orm/cache/core";
import type { Param, Row, Rows } from "../types.js";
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

/** The arguments of Drizzle's `prepareQuery`. */
export type PrepareArguments = Parameters<
  SQLiteSession<"async", RunResult, {}, {}>["prepareQuery"]
>;

/** Settings shared by all queries of a database. */
export interface Settings {
  logger: orm.Logger | undefined;
  cache: Cache | undefined;
}

// Every driver of Drizzle's uses these, and its declarations leave them out.
interface Undeclared {
  joinsNotNullableMap: Record<string, boolean> | undefined;
  queryWithCache<T>(sql: string, params: unknown[], run: () => Promise<T>): Promise<T>;
}
const { mapResultRow } = orm as unknown as {
  mapResultRow(
    fields: SelectedFieldsOrdered,
    row: unknown[],
    notNull: Undeclared["joinsNotNullableMap"],
  ): unknown;
};

export function runResult(executed: Executed): RunResult {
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

/** A prepared Drizzle query. */
export class Query extends SQLitePreparedQuery<PreparedQueryConfig & { type: "async" }> {
  static override readonly [orm.entityKind]: string = "QuorumliteQuery";
  readonly #connection: Connection;
  readonly #logger: orm.Logger | undefined;
  readonly #fields: PrepareArguments[1];
  readonly #isInArrayMode: boolean;
  readonly #mapper: PrepareArguments[4];

  constructor(connection: Connection, { logger, cache }: Settings, args: PrepareArguments) {
    const [query, fields, method, isInArrayMode, mapper, metadata, cacheConfig] = args;
    super("async", method, query, cache, metadata, cacheConfig);
    this.#connection = connection;
    this.#logger = logger;
    this.#fields = fields;
    this.#isInArrayMode = isInArrayMode;
    this.#mapper = mapper;
  }

  run(values?: Record<string, unknown>): Promise<RunResult> {
    return this.#execute(values, runResult);
  }

  async all(values?: Record<string, unknown>): Promise<unknown> {
    return this.#all(await this.#execute(values, ({ rows }) => this.#plain(rows)));
  }

  async get(values?: Record<string, unknown>): Promise<unknown> {
    return this.#first(await this.#execute(values, ({ rows }) => this.#plain(rows)));
  }

  values(values?: Record<string, unknown>): Promise<unknown> {
    return this.#execute(values, ({ rows }) => rows.arrays);
  }

  override mapRunResult(executed: Executed): RunResult {
    return runResult(executed);
  }

  override mapAllResult({ rows }: Executed): unknown {
    return this.#all(this.#plain(rows));
  }

  override mapGetResult({ rows }: Executed): unknown {
    return this.#first(this.#plain(rows));
  }

  isResponseInArrayMode(): boolean {
    return this.#isInArrayMode;
  }

  /** The application's cache may store the result of `convert`. */
  async #execute<T>(
    values: Record<string, unknown> = {},
    convert: (from: Executed) => T,
  ): Promise<T> {
    const { sql } = this.query;
    const params = orm.fillPlaceholders(this.query.params, values);
    this.#logger?.logQuery(sql, params);
    const run = async () => convert(await this.#connection.execute(sql, params as Param[]));
    return (this as unknown as Undeclared).queryWithCache(sql, params, run);
  }

  /** Use arrays if Drizzle builds the objects: a join may have duplicate column names. */
  #plain(rows: Rows): readonly unknown[] {
    return (this.#fields ?? this.#mapper) ? rows.arrays : rows;
  }

  #all(rows: readonly unknown[]): unknown {
    return this.#mapper ? this.#mapper(rows as unknown[][]) : rows.map((row) => this.#row(row));
  }

  #first(rows: readonly unknown[]): unknown {
    if (rows.length === 0) return undefined;
    return this.#mapper ? this.#mapper(rows as unknown[][]) : this.#row(rows[0]);
  }

  #row(row: unknown): unknown {
    const { joinsNotNullableMap } = this as unknown as Undeclared;
    return this.#fields ? mapResultRow(this.#fields, row as unknown[], joinsNotNullableMap) : row;
  }
}
