/** Our options and Prisma 7's driver adapter types, declared here to avoid a dependency. */

import type { Database } from "../database.js";
import type { NodeOptions, SessionOptions } from "../types.js";

/** The configuration of `PrismaQuorumlite`. */
export interface PrismaQuorumliteConfig {
  /** An open node or one of its databases, which stays open. Pass either this or `dir`. */
  database?: Database;
  /** The data directory, or `":memory:"`. The adapter opens and closes its node. */
  dir?: string | URL;
  /** The options of `open`, such as those for joining a cluster. */
  node?: NodeOptions;
  /** The options of each session. docs/reference/node.md lists the defaults that differ. */
  session?: SessionOptions;
  /** How a `DateTime` is stored: as text by default, as Prisma's adapters do; as milliseconds, as its engine did before. */
  timestampFormat?: "iso8601" | "unixepoch-ms";
  /**
   * Reports errors like Prisma's adapter for libSQL instead of the one for better-sqlite3: a missing
   * table is `SQLITE_ERROR: no such table: t`, not P2021.
   */
  libsqlErrors?: boolean;
}

export interface SqlQuery {
  sql: string;
  args: unknown[];
  argTypes: { scalarType: string }[];
}

/** Prisma's numbers for the types of columns that SQLite can have. */
export type ColumnType = 0 | 1 | 2 | 3 | 4 | 5 | 7 | 8 | 9 | 10 | 11 | 13 | 128;

export interface SqlResultSet {
  columnNames: string[];
  columnTypes: ColumnType[];
  rows: unknown[][];
}

export interface Queryable {
  readonly provider: "sqlite";
  readonly adapterName: string;
  queryRaw(query: SqlQuery): Promise<SqlResultSet>;
  executeRaw(query: SqlQuery): Promise<number>;
}

export interface AdapterTransaction extends Queryable {
  readonly options: { usePhantomQuery: boolean };
  commit(): Promise<void>;
  rollback(): Promise<void>;
  createSavepoint(name: string): Promise<void>;
  rollbackToSavepoint(name: string): Promise<void>;
  releaseSavepoint(name: string): Promise<void>;
}

export interface Adapter extends Queryable {
  /** Runs a script, such as a migration. */
  executeScript(script: string): Promise<void>;
  startTransaction(isolationLevel?: string): Promise<AdapterTransaction>;
  dispose(): Promise<void>;
}
