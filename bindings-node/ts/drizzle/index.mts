/** `quorumlite/drizzle`: a driver for Drizzle 0.45 and 1.0 whose calls leave the event loop free. */

import type * as orm from "drizzle-orm";
import type * as core from "drizzle-orm/sqlite-core";
import type { SqliteRemoteDatabase } from "drizzle-orm/sqlite-proxy";
import * as check from "../arguments.js";
import { Database } from "../database.js";
import { watchQuery } from "../live-query.js";
import type { Subscription, SubscriptionOptions } from "../subscription.js";
import { SessionPool } from "../pool.js";
import type { SessionOptions } from "../types.js";
import type { RunResult } from "./client.mjs";
import { pooledDatabase } from "./proxy.mjs";

export { migrate } from "./migrate.mjs";
export type { RunResult };

/** The option `schema` in Drizzle 0.45, and `relations` in 1.0. */
type Schema = Record<string, any>;
type ByVersion<V0, V1> = "defineRelations" extends keyof typeof orm ? V1 : V0;

/** @ts-ignore Compiles only with Drizzle 0.45. */
type DatabaseV0<S extends Schema> = core.BaseSQLiteDatabase<"async", RunResult, S>;
/** @ts-ignore Compiles only with Drizzle 1.0. */
type DatabaseV1<S extends Schema> = SqliteRemoteDatabase<RunResult, S>;

/** Drizzle's options, and those of each session. */
export type QuorumliteDrizzleConfig<S extends Schema> = orm.DrizzleConfig<S> & {
  session?: SessionOptions;
};

/** The database returned by `drizzle`. A `batch` is one write, all or nothing, which never conflicts. */
export type QuorumliteDatabase<
  S extends Schema = ByVersion<Record<string, never>, {}>,
  D extends Database = Database,
> = ByVersion<DatabaseV0<S> & Pick<SqliteRemoteDatabase, "batch">, DatabaseV1<S>> & {
  /** The node or database that was passed to `drizzle`. */
  readonly $client: D;
};

/** The transaction passed to the callback of `db.transaction`. */
export type QuorumliteTransaction<S extends Schema> = Parameters<
  Parameters<QuorumliteDatabase<S>["transaction"]>[0]
>[0];

/** Drizzle has no `close`, and some applications call `drizzle` for each request. */
const defaultPools = new WeakMap<Database, SessionPool>();

/** `drizzle(await open("data"), options)`. The node's error is the `cause` of Drizzle's error. */
export function drizzle<
  S extends Schema = ByVersion<Record<string, never>, {}>,
  D extends Database = Database,
>(database: D, config: QuorumliteDrizzleConfig<S> = {}): QuorumliteDatabase<S, D> {
  if (typeof database?.session !== "function") {
    throw new TypeError(
      "drizzle takes an open node or database: drizzle(await open(dir), options)",
    );
  }
  // Other keys are Drizzle's, and depend on its version. This one would silently be ignored.
  if ("database" in config) {
    throw new TypeError("drizzle has no option 'database': pass await node.database(name) instead");
  }
  if (check.isOpaque(config) || Object.values(config).some((it) => it instanceof Database)) {
    throw new TypeError("drizzle takes one database, as its first argument, and then options");
  }
  const pool =
    (!config.session && defaultPools.get(database)) || new SessionPool(database, config.session);
  if (!config.session) defaultPools.set(database, pool);
  return Object.assign(pooledDatabase(pool, config), { $client: database }) as QuorumliteDatabase<
    S,
    D
  >;
}

/**
 * Starts a live query from a `select` or a relational query. It yields what awaiting the query
 * would return: at once, and again whenever a write on any node has changed that.
 */
export async function watch<T>(
  query: PromiseLike<T> & { toSQL(): { sql: string } },
  options?: SubscriptionOptions,
): Promise<Subscription<T>> {
  if (typeof query?.toSQL !== "function") {
    throw new TypeError(
      "watch takes a select or a relational query of Drizzle that has not been awaited",
    );
  }
  return watchQuery(query.toSQL().sql, () => query, options);
}
