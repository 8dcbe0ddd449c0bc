/**
 * Creates a database of Drizzle's `sqlite-proxy` driver, for version 0.45 or 1.0.
 *
 * That driver assumes one connection. To give each transaction its own, this module replaces the
 * `client` of Drizzle's session. No other module uses members that Drizzle does not declare.
 */

import { createRequire } from "node:module";
import { DefaultLogger, type DrizzleConfig } from "drizzle-orm";
import { SQLiteProxyTransaction, drizzle } from "drizzle-orm/sqlite-proxy";
import { npmVersion } from "drizzle-orm/version";
import { inOrder } from "../order.js";
import type { SessionPool, Within } from "../pool.js";
import { enclose } from "../session.js";
import { batchCallback, callback, executors } from "./client.mjs";
import { Connection } from "./connection.mjs";

interface Transactional {
  transaction(
    work: (tx: Transactional) => Promise<unknown>,
    config?: { behavior?: string },
  ): Promise<unknown>;
}

interface ProxySession extends Transactional {
  dialect: unknown;
  schema?: unknown;
  relations?: unknown;
  prepareQuery(...args: unknown[]): { client: ReturnType<typeof callback> };
}

type ProxyDatabase = { session: ProxySession };
type Config = Pick<DrizzleConfig, "logger"> & { codecs?: unknown };

const IS_V0 = npmVersion.startsWith("0.");
const create = drizzle as unknown as (...args: unknown[]) => ProxyDatabase;

function createV1(connection: Connection, config: Config) {
  // The proxy driver has no default conversions, and this module does not exist before 1.0.
  const { betterSQLite3Codecs } = createRequire(import.meta.url)(
    "drizzle-orm/better-sqlite3/codecs",
  );
  return create(executors(connection), { ...config, codecs: config.codecs ?? betterSQLite3Codecs });
}

function createV0(connection: Connection, config: Config) {
  // The proxy driver ignores `cache` if `logger` is a boolean.
  const logger = config.logger === true ? new DefaultLogger() : config.logger || undefined;
  const db = create(callback(connection), batchCallback(connection), { ...config, logger });
  // It also returns arrays for raw SQL, where the other drivers return objects.
  const { prepareQuery } = db.session;
  const objects = (result: { objects: unknown }) => result.objects;
  Object.assign(db.session, {
    extractRawAllValueFromBatchResult: objects,
    extractRawGetValueFromBatchResult: objects,
    prepareQuery(...args: unknown[]) {
      const query = prepareQuery.apply(this, args);
      const [{ client }, [, fields, , , mapper]] = [query, args];
      if (!fields && !mapper)
        query.client = (sql, params, method) => client(sql, params, method, "object");
      return query;
    },
  });
  return db;
}

/** Concurrent nested transactions run one after another, because savepoints form a stack. */
function transaction(db: ProxyDatabase, connection: Connection, depth = 0): Transactional {
  const client = { value: IS_V0 ? callback(connection) : executors(connection) };
  const { dialect, schema, relations } = db.session;
  const session = Object.create(db.session, { client });
  const args = ["async", dialect, session, schema ?? relations, depth];
  const tx: Transactional = Reflect.construct(SQLiteProxyTransaction, args);
  const next = inOrder();
  tx.transaction = (work) =>
    next(() =>
      connection.savepoint(`sp${depth}`, () => work(transaction(db, connection, depth + 1))),
    );
  return tx;
}

/** Returns Drizzle's database object, whose statements run `within`. Its type depends on the version. */
export function proxyDatabase(within: Within, config: Config = {}): ProxyDatabase {
  return (IS_V0 ? createV0 : createV1)(new Connection(within), config);
}

/** The same on a pool, from which each transaction takes a session. */
export function pooledDatabase(pool: SessionPool, config: Config): object {
  const db = proxyDatabase(pool.alone, config);
  db.session.transaction = async (work, options) => {
    const { session, within, end } = await pool.begin(`begin ${options?.behavior ?? ""}`);
    const connection = new Connection(within);
    try {
      const result = await enclose(session, () => work(transaction(db, connection)));
      await connection.execute("commit");
      return result;
    } finally {
      await end();
    }
  };
  return db;
}
