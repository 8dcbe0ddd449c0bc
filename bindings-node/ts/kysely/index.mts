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
import type { Node } from "../node.js";
import { QuorumliteAdapter } from "./adapter.mjs";
import { type QuorumliteDialectConfig, QuorumliteDriver } from "./driver.mjs";

export { type QuorumliteDialectConfig, QuorumliteDriver };

/** `new Kysely({ dialect: new QuorumliteDialect({ node }) })`. Errors are those of the node: `QuorumliteError`. */
export class QuorumliteDialect implements Dialect {
  readonly #config: QuorumliteDialectConfig;
  /** Once a driver has it: before any migration. */
  #node: Node | undefined;

  constructor(config: QuorumliteDialectConfig) {
    const { node, transactionMode = "immediate" } = config;
    if (typeof node !== "function" && typeof node?.session !== "function") {
      throw new TypeError(
        "QuorumliteDialect takes { node }: an open node, or a function that opens one",
      );
    }
    if (!["immediate", "deferred", "optimistic"].includes(transactionMode)) {
      throw new TypeError('transactionMode must be "immediate", "deferred" or "optimistic"');
    }
    if (typeof node === "function") {
      this.#config = { ...config, node: async () => (this.#node = await node()) };
    } else {
      this.#config = { ...config };
      this.#node = node;
    }
  }

  createDriver(): Driver {
    return new QuorumliteDriver(this.#config);
  }

  createQueryCompiler(): QueryCompiler {
    return new SqliteQueryCompiler();
  }

  createAdapter(): DialectAdapter {
    return new QuorumliteAdapter(() => this.#node as Node);
  }

  createIntrospector(db: Kysely<any>): DatabaseIntrospector {
    return new SqliteIntrospector(db);
  }
}
