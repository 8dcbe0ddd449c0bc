/** `quorumlite/drizzle`: a driver for Drizzle whose calls leave the event loop free. */

import { DefaultLogger, type DrizzleConfig, type ExtractTablesWithRelations } from "drizzle-orm";
import {
  createTableRelationsHelpers,
  entityKind,
  extractTablesRelationalConfig,
} from "drizzle-orm";
import type { BatchItem, BatchResponse } from "drizzle-orm/batch";
import { BaseSQLiteDatabase, SQLiteAsyncDialect } from "drizzle-orm/sqlite-core";
import { driverOptions } from "../driven.js";
import type { Node } from "../node.js";
import type { SessionOptions } from "../types.js";
import { Connection } from "./connection.mjs";
import type { RunResult } from "./query.mjs";
import { QuorumliteSession, type QuorumliteTransaction } from "./session.mjs";

export { migrate } from "./migrate.mjs";
export type { QuorumliteTransaction, RunResult };

type Schema = Record<string, unknown>;

/** Drizzle's options, and those of each session. */
export interface QuorumliteDrizzleConfig<S extends Schema> extends DrizzleConfig<S> {
  session?: SessionOptions;
}

/** The database returned by `drizzle`. */
export class QuorumliteDatabase<
  S extends Schema = Record<string, never>,
> extends BaseSQLiteDatabase<"async", RunResult, S> {
  static override readonly [entityKind]: string = "QuorumliteDatabase";
  /** The node, which stays open until it is closed. */
  readonly $client: Node;
  readonly #session: QuorumliteSession<S, ExtractTablesWithRelations<S>>;

  constructor(node: Node, config: QuorumliteDrizzleConfig<S> = {}) {
    if (typeof node?.session !== "function") {
      throw new TypeError("drizzle takes an open node: drizzle(await open(dir), options)");
    }
    const { casing, cache, schema: fullSchema } = config;
    const dialect = new SQLiteAsyncDialect(casing === undefined ? {} : { casing });
    const logger = config.logger === true ? new DefaultLogger() : config.logger || undefined;
    const found =
      fullSchema &&
      extractTablesRelationalConfig<ExtractTablesWithRelations<S>>(
        fullSchema,
        createTableRelationsHelpers,
      );
    const schema = found && {
      fullSchema,
      schema: found.tables,
      tableNamesMap: found.tableNamesMap,
    };
    const connection = new Connection(node, driverOptions(node, config.session));
    const session = new QuorumliteSession<S, ExtractTablesWithRelations<S>>(connection, {
      dialect,
      schema,
      logger,
      cache,
    });
    super("async", dialect, session, schema);
    this.$client = node;
    this.#session = session;
    if (cache !== undefined) this.$cache = Object.assign(cache, { invalidate: cache.onMutate });
  }

  /** Runs the queries as one write, all or nothing, which never conflicts. */
  batch<U extends BatchItem<"sqlite">, T extends Readonly<[U, ...U[]]>>(
    queries: T,
  ): Promise<BatchResponse<T>> {
    return this.#session.batch(queries) as Promise<BatchResponse<T>>;
  }
}

/** `drizzle(await open("data"), { schema })`. The node's error is the `cause` of Drizzle's error. */
export function drizzle<S extends Schema = Record<string, never>>(
  node: Node,
  config?: QuorumliteDrizzleConfig<S>,
): QuorumliteDatabase<S> {
  return new QuorumliteDatabase(node, config);
}
