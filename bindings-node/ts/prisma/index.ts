/** `quorumlite/prisma`: a driver adapter for Prisma 7, whose calls leave the event loop free. */

import * as check from "../arguments.js";
import { native } from "../native.js";
import { MADE_BY_OPEN, contextOf } from "../context.js";
import { Database } from "../database.js";
import { Node, open } from "../node.js";
import { SessionPool, type Within } from "../pool.js";
import { executeUnlimited } from "../session.js";
import type { NodeOptions, SessionOptions } from "../types.js";
import { adapterError, throwConverted } from "./errors.js";
import type {
  Adapter,
  AdapterTransaction,
  PrismaQuorumliteConfig,
  Queryable,
  SqlQuery,
} from "./types.js";
import { parameters, resultSet } from "./values.js";

export type { PrismaQuorumliteConfig };

const NAMES = { provider: "sqlite", adapterName: "quorumlite" } as const;

/** The form of the values and errors of one adapter. */
interface Format {
  timesAsNumbers: boolean;
  rethrow(error: unknown): never;
}

function queryable(within: Within, format: Format): Queryable {
  const execute = (query: SqlQuery) =>
    within((session) =>
      executeUnlimited(session, query.sql, parameters(query, format.timesAsNumbers)),
    ).catch(format.rethrow);
  return {
    ...NAMES,
    queryRaw: async (query) => resultSet((await execute(query)).rows),
    executeRaw: async (query) => (await execute(query)).rowsAffected,
  };
}

async function transaction(pool: SessionPool, format: Format): Promise<AdapterTransaction> {
  const { within, end } = await pool.begin("BEGIN");
  const inside = (sql: string) => within((it) => it.execute(sql)).then(() => {}, format.rethrow);
  return {
    ...queryable(within, format),
    // COMMIT and ROLLBACK are sent here, not by Prisma.
    options: { usePhantomQuery: true },
    commit: () => inside("COMMIT").finally(end),
    rollback: async () => void (await end()),
    createSavepoint: (name) => inside(`SAVEPOINT ${name}`),
    rollbackToSavepoint: (name) => inside(`ROLLBACK TO ${name}`),
    releaseSavepoint: (name) => inside(`RELEASE ${name}`),
  };
}

/** The same database with every INTEGER as a bigint, by which `resultSet` tells it from a REAL. */
function withBigint(database: Database): Database {
  const context = contextOf(database);
  return new Database(
    MADE_BY_OPEN,
    { ...context, native: native.withBigint(context.native) },
    database.node,
  );
}

/** Disposing of the adapter closes `database` if that is a node. */
function adapter(database: Database, format: Format, given?: SessionOptions): Adapter {
  const pool = new SessionPool(database, given);
  return {
    ...queryable(pool.alone, format),
    async executeScript(script) {
      // The PRAGMAs of a migration must not reach the pool.
      await using session = pool.create();
      for (const sql of native.splitScript(script))
        await session.execute(sql).catch(format.rethrow);
    },
    async startTransaction(level = "SERIALIZABLE") {
      if (level !== "SERIALIZABLE") {
        throw adapterError("transactions are serializable", {
          kind: "InvalidIsolationLevel",
          level,
        });
      }
      return transaction(pool, format).catch(format.rethrow);
    },
    async dispose() {
      await pool.closeIdle();
      if (database instanceof Node) await database.close();
    },
  };
}

/** `new PrismaClient({ adapter: new PrismaQuorumlite({ dir: "data" }) })`. A conflict is Prisma's P2034. */
export class PrismaQuorumlite {
  readonly provider = NAMES.provider;
  readonly adapterName = NAMES.adapterName;
  readonly #source: string | Database;
  readonly #options: NodeOptions | undefined;
  readonly #session: SessionOptions | undefined;
  readonly #format: Format;

  constructor(config: PrismaQuorumliteConfig) {
    const o = check.options(config, "PrismaQuorumlite", [
      "database",
      "dir",
      "node",
      "session",
      "timestampFormat",
      "libsqlErrors",
    ]);
    const format = o.timestampFormat ?? "iso8601";
    if (format !== "iso8601" && format !== "unixepoch-ms") {
      throw new TypeError('timestampFormat must be "iso8601" or "unixepoch-ms"');
    }
    if (o.database !== undefined && !(o.database instanceof Database)) {
      throw new TypeError(
        `database must be an open node or database, not ${check.describe(o.database)}`,
      );
    }
    if (o.node instanceof Database) {
      throw new TypeError(
        "'node' takes the options of open: pass an open node or database as 'database', without 'dir'",
      );
    }
    if (o.database && (o.dir !== undefined || o.node !== undefined)) {
      throw new TypeError("the database is already open: omit 'dir' and 'node'");
    }
    this.#source = o.database ?? check.directory(o.dir);
    // Copying the options later would hide that they are something else, such as a promise.
    if (typeof this.#source === "string") check.openOptions(this.#source, o.node);
    check.sessionOptions(o.session, "session");
    this.#options = config.node;
    this.#session = config.session;
    const asLibsql = check.boolean(o.libsqlErrors ?? false, "libsqlErrors");
    this.#format = {
      timesAsNumbers: format === "unixepoch-ms",
      rethrow: (error) => throwConverted(error, asLibsql),
    };
  }

  /** Opens the node in `dir`, which the adapter's `dispose()` closes, or else borrows `database`. */
  async connect(): Promise<Adapter> {
    const database =
      typeof this.#source === "string"
        ? await open(this.#source, { ...this.#options, bigint: true })
        : withBigint(this.#source);
    return adapter(database, this.#format, this.#session);
  }

  /** An empty database in memory. */
  async connectToShadowDb(): Promise<Adapter> {
    return adapter(await open(":memory:", { bigint: true }), this.#format);
  }
}
