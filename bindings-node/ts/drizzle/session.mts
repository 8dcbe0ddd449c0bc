/** The session and the transaction, as Drizzle's classes ask for them. */

import { type RelationalSchemaConfig, type TablesRelationalConfig, entityKind } from "drizzle-orm";
import type { BatchItem } from "drizzle-orm/batch";
import { type SQLiteAsyncDialect, SQLiteSession, SQLiteTransaction } from "drizzle-orm/sqlite-core";
import type { SQLiteTransactionConfig } from "drizzle-orm/sqlite-core";
import { inOrder } from "../order.js";
import type { Connection, Executed } from "./connection.mjs";
import {
  type Settings,
  Query,
  type PrepareArguments,
  type RunResult,
  runResult,
} from "./query.mjs";

type Schema = Record<string, unknown>;

/** Settings shared by all sessions of a database. */
export interface SessionSettings<T extends TablesRelationalConfig> extends Settings {
  dialect: SQLiteAsyncDialect;
  schema: RelationalSchemaConfig<T> | undefined;
}

/** Members of a batch item that Drizzle's types omit. */
interface Preparable {
  _prepare(): {
    getQuery(): { sql: string; params: unknown[] };
    mapResult(result: Executed, isFromBatch: true): unknown;
  };
}

/** Drizzle's session on a node. */
export class QuorumliteSession<
  S extends Schema,
  T extends TablesRelationalConfig,
> extends SQLiteSession<"async", RunResult, S, T> {
  static override readonly [entityKind]: string = "QuorumliteSession";
  readonly #connection: Connection;
  readonly #setting: SessionSettings<T>;

  constructor(connection: Connection, setting: SessionSettings<T>) {
    super(setting.dialect);
    this.#connection = connection;
    this.#setting = setting;
  }

  prepareQuery(...args: PrepareArguments): Query {
    return new Query(this.#connection, this.#setting, args);
  }

  /** Drizzle does not retry, so by default this waits for the write lock before `work` starts. */
  transaction<R>(
    work: (tx: QuorumliteTransaction<S, T>) => Promise<R>,
    config?: SQLiteTransactionConfig,
  ): Promise<R> {
    return this.#connection.transaction(config?.behavior, (connection) =>
      work(new QuorumliteTransaction(connection, this.#setting, 0)),
    );
  }

  async batch(items: readonly BatchItem<"sqlite">[]): Promise<unknown[]> {
    const prepared = items.map((item) => (item as unknown as Preparable)._prepare());
    const statements = prepared.map((query) => {
      const { sql, params } = query.getQuery();
      this.#setting.logger?.logQuery(sql, params);
      return { sql, params };
    });
    const results = await this.#connection.batch(statements);
    return prepared.map((query, i) => query.mapResult(results[i] as Executed, true));
  }

  // The result of `db.run(sql)` and similar calls in a batch.

  extractRawRunValueFromBatchResult(executed: Executed): unknown {
    return runResult(executed);
  }

  extractRawAllValueFromBatchResult({ rows }: Executed): unknown {
    return rows;
  }

  extractRawGetValueFromBatchResult({ rows }: Executed): unknown {
    return rows[0];
  }

  extractRawValuesValueFromBatchResult({ rows }: Executed): unknown {
    return rows.arrays;
  }
}

/** The transaction passed to the callback of `db.transaction`. */
export class QuorumliteTransaction<
  S extends Schema,
  T extends TablesRelationalConfig,
> extends SQLiteTransaction<"async", RunResult, S, T> {
  static override readonly [entityKind]: string = "QuorumliteTransaction";
  readonly #connection: Connection;
  readonly #setting: SessionSettings<T>;
  readonly #inOrder = inOrder();

  constructor(connection: Connection, setting: SessionSettings<T>, depth: number) {
    const session = new QuorumliteSession<S, T>(connection, setting);
    super("async", setting.dialect, session, setting.schema, depth);
    this.#connection = connection;
    this.#setting = setting;
  }

  /** Runs `work` in a savepoint. Concurrent calls run sequentially. */
  override transaction<R>(work: (tx: QuorumliteTransaction<S, T>) => Promise<R>): Promise<R> {
    const inner = new QuorumliteTransaction<S, T>(
      this.#connection,
      this.#setting,
      this.nestedIndex + 1,
    );
    return this.#inOrder(() =>
      this.#connection.savepoint(`sp${this.nestedIndex}`, () => work(inner)),
    );
  }
}
