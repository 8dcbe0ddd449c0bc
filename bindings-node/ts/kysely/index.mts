/** `quorumlite/kysely`: a dialect for Kysely whose calls leave the event loop free. */

import {
  type DatabaseIntrospector,
  type Dialect,
  type DialectAdapter,
  type Driver,
  type Kysely,
  type QueryCompiler,
  SqliteIntrospector,
  SqliteQueryCompiler,
} from "kysely";
import * as check from "../arguments.js";
import type { Database } from "../database.js";
import { watchQuery } from "../live-query.js";
import type { Subscription, SubscriptionOptions } from "../subscription.js";
import { QuorumliteAdapter } from "./adapter.mjs";
import { type QuorumliteDialectConfig, QuorumliteDriver } from "./driver.mjs";

export { type QuorumliteDialectConfig, QuorumliteDriver };

const OPTIONS = ["node", "session", "transactionMode", "onCreateConnection"];

/** `new Kysely({ dialect: new QuorumliteDialect({ node }) })`. Errors are those of the node: `QuorumliteError`. */
export class QuorumliteDialect implements Dialect {
  readonly #config: QuorumliteDialectConfig;
  /** Once a driver has it: before any migration. */
  #database: Database | undefined;

  constructor(config: QuorumliteDialectConfig) {
    const { node, transactionMode = "immediate" } = config;
    if (typeof node !== "function" && typeof node?.session !== "function") {
      throw new TypeError(
        "QuorumliteDialect takes { node }: an open node or database, or a function that opens a node",
      );
    }
    check.options(config, "QuorumliteDialect", OPTIONS);
    if (!["immediate", "deferred", "optimistic"].includes(transactionMode)) {
      throw new TypeError('transactionMode must be "immediate", "deferred" or "optimistic"');
    }
    if (typeof node === "function") {
      this.#config = { ...config, node: async () => (this.#database = await node()) };
    } else {
      this.#config = { ...config };
      this.#database = node;
    }
  }

  createDriver(): Driver {
    return new QuorumliteDriver(this.#config);
  }

  createQueryCompiler(): QueryCompiler {
    return new SqliteQueryCompiler();
  }

  createAdapter(): DialectAdapter {
    return new QuorumliteAdapter(() => this.#database as Database);
  }

  createIntrospector(db: Kysely<any>): DatabaseIntrospector {
    return new SqliteIntrospector(db);
  }
}

/**
 * Starts a live query from a `selectFrom`. It yields what `execute()` would return: at once, and
 * again whenever a write on any node has changed that.
 */
export async function watch<T>(
  query: { compile(): { sql: string }; execute(): Promise<T> },
  options?: SubscriptionOptions,
): Promise<Subscription<T>> {
  if (typeof query?.compile !== "function") {
    throw new TypeError("watch takes a selectFrom of Kysely that has not been executed");
  }
  return watchQuery(query.compile().sql, () => query.execute(), options);
}
