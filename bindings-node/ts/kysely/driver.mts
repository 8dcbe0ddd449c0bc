/** `QuorumliteDriver`: each Kysely connection is a session. Their number is unlimited. */

import {
  CompiledQuery,
  type DatabaseConnection,
  type Driver,
  type QueryResult,
  type TransactionSettings,
} from "kysely";
import { QuorumliteError } from "../errors.js";
import type { Database } from "../database.js";
import type { Node } from "../node.js";
import { isPromise } from "../outcome.js";
import { SessionPool, checkInTransaction } from "../pool.js";
import { type Session, executeUnlimited, queryBatches } from "../session.js";
import type { SessionOptions, SignalOptions, TransactionMode } from "../types.js";

/** The options of `QuorumliteDialect`. */
export interface QuorumliteDialectConfig {
  /**
   * An open node or one of its databases to borrow, or a function that opens a node at the first
   * query. `db.destroy()` closes only the latter.
   */
  node: Database | (() => Promise<Node>);
  /** The options of each session. docs/reference/node.md lists the defaults that differ. */
  session?: SessionOptions;
  /**
   * Kysely does not retry after a `Conflict`, so the default is `"immediate"`: a transaction that
   * is not `read only` waits for the write lock before it starts.
   */
  transactionMode?: TransactionMode;
  /** Called with each new connection, for its PRAGMAs. */
  onCreateConnection?: (connection: DatabaseConnection) => Promise<void>;
}

function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

class Connection implements DatabaseConnection {
  readonly session: Session;
  /** Kysely's view of the transaction. An error may have ended it in the session. */
  #state: "none" | "beginning" | "open" = "none";
  /** Cancels a BEGIN that waits for the write lock. */
  readonly #destroyed: AbortSignal;

  constructor(session: Session, destroyed: AbortSignal) {
    this.session = session;
    this.#destroyed = destroyed;
  }

  async begin(readOnly: boolean): Promise<void> {
    this.#state = "beginning";
    try {
      await send(this, readOnly ? "begin deferred" : "begin");
      this.#state = "open";
    } catch (e) {
      this.ended();
      throw e;
    }
  }

  /** Kysely knows that its transaction is over. */
  ended(): void {
    this.#state = "none";
  }

  async executeQuery<R>(query: CompiledQuery, options?: SignalOptions): Promise<QueryResult<R>> {
    const signal = this.#state === "beginning" ? this.#destroyed : options?.signal;
    let result;
    try {
      if (this.#state === "open") checkInTransaction(this.session.inTransaction);
      result = executeUnlimited<R>(this.session, query.sql, query.parameters, signal);
      if (isPromise(result)) result = await result;
    } catch (e) {
      // Only here does the async stack trace reach the application.
      if (e instanceof QuorumliteError) Error.captureStackTrace(e);
      throw e;
    }
    if (result.rows.columns.length > 0) return { rows: result.rows.slice() };
    return {
      rows: [],
      numAffectedRows: BigInt(result.rowsAffected),
      // As in SQLite, an ignored INSERT reports the previous rowid.
      insertId: BigInt(this.session.lastInsertRowid),
    };
  }

  async *streamQuery<R>(
    query: CompiledQuery,
    chunkSize = 100,
    options?: SignalOptions,
  ): AsyncIterableIterator<QueryResult<R>> {
    if (this.#state === "open") checkInTransaction(this.session.inTransaction);
    const { sql, parameters } = query;
    const size = Math.max(1, chunkSize);
    for await (const rows of queryBatches<R>(this.session, sql, parameters, options?.signal)) {
      for (let i = 0; i < rows.length; i += size) yield { rows: rows.slice(i, i + size) };
    }
  }
}

async function send(connection: DatabaseConnection, sql: string): Promise<void> {
  await connection.executeQuery(CompiledQuery.raw(sql));
}

/** The driver of `QuorumliteDialect`. */
export class QuorumliteDriver implements Driver {
  readonly #config: QuorumliteDialectConfig;
  readonly #connections = new WeakMap<Session, Connection>();
  readonly #lent = new Set<Session>();
  readonly #destroyed = new AbortController();
  /** The node that this driver has opened. */
  #opened: Node | undefined;
  #pool: SessionPool | undefined;

  constructor(config: QuorumliteDialectConfig) {
    this.#config = config;
  }

  async init(): Promise<void> {
    const { node, session, transactionMode = session?.transactionMode } = this.#config;
    const database = typeof node === "function" ? (this.#opened = await node()) : node;
    this.#pool = new SessionPool(database, { ...session, transactionMode });
  }

  async acquireConnection(): Promise<DatabaseConnection> {
    if (this.#pool === undefined) throw new TypeError("call init() of the driver first");
    const lent = this.#pool.acquire();
    const session = isPromise(lent) ? await lent : lent;
    let connection = this.#connections.get(session);
    if (connection === undefined) {
      connection = new Connection(session, this.#destroyed.signal);
      await this.#config.onCreateConnection?.(connection);
      this.#connections.set(session, connection);
    }
    this.#lent.add(session);
    return connection;
  }

  /** Every level of isolation is met: a transaction is serializable. */
  beginTransaction(connection: DatabaseConnection, settings: TransactionSettings): Promise<void> {
    return (connection as Connection).begin(settings.accessMode === "read only");
  }

  async commitTransaction(connection: DatabaseConnection): Promise<void> {
    await send(connection, "commit");
    (connection as Connection).ended();
  }

  async rollbackTransaction(connection: DatabaseConnection): Promise<void> {
    // If an error has ended the transaction, ROLLBACK could fail and hide that error.
    if ((connection as Connection).session.inTransaction) await send(connection, "rollback");
    (connection as Connection).ended();
  }

  savepoint(connection: DatabaseConnection, name: string): Promise<void> {
    return send(connection, `savepoint ${quoted(name)}`);
  }

  rollbackToSavepoint(connection: DatabaseConnection, name: string): Promise<void> {
    return send(connection, `rollback to ${quoted(name)}`);
  }

  releaseSavepoint(connection: DatabaseConnection, name: string): Promise<void> {
    return send(connection, `release ${quoted(name)}`);
  }

  async releaseConnection(released: DatabaseConnection): Promise<void> {
    const { session } = released as Connection;
    const isAbandoned = session.inTransaction;
    (released as Connection).ended();
    this.#lent.delete(session);
    const isKept = this.#pool?.release(session, isAbandoned);
    if ((isPromise(isKept) ? await isKept : isKept) || isAbandoned) return;
    throw new TypeError(
      "another connection has temporary objects, so these were dropped: create and drop them " +
        "within one transaction",
    );
  }

  async destroy(): Promise<void> {
    this.#destroyed.abort();
    await Promise.all([...this.#lent].map((session) => session.close()));
    await this.#pool?.closeIdle();
    await this.#opened?.close();
  }
}
