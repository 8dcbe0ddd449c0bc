/** `QuorumliteDriver`: each Kysely connection is a session. Their number is unlimited. */

import {
  CompiledQuery,
  type DatabaseConnection,
  type Driver,
  type QueryResult,
  type TransactionSettings,
} from "kysely";
import { checkInTransaction, refuseTemporary, acquireTransactionLock } from "../driven.js";
import { QuorumliteError } from "../errors.js";
import type { Node } from "../node.js";
import type { Session } from "../session.js";
import type { Params, SessionOptions, SignalOptions, TransactionMode } from "../types.js";

/** The options of `QuorumliteDialect`. */
export interface QuorumliteDialectConfig {
  /**
   * An open node to borrow, or a function that opens one at the first query. `db.destroy()` closes
   * only the latter.
   */
  node: Node | (() => Promise<Node>);
  /** The options of each session. */
  session?: SessionOptions;
  /**
   * Kysely does not retry after a `Conflict`, so the default is `"immediate"`: a transaction that
   * is not `read only` takes a write reservation, which holds other writers back for up to 250 ms.
   */
  transactionMode?: TransactionMode;
  /** Called with each new connection, for its PRAGMAs. */
  onCreateConnection?: (connection: DatabaseConnection) => Promise<void>;
}

export function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

class Connection implements DatabaseConnection {
  readonly session: Session;
  /** Set while Kysely has a transaction open. Calling it admits the next transaction. */
  #leave: (() => void) | undefined;
  readonly #node: Node;
  readonly #options: SessionOptions | undefined;

  constructor(node: Node, options: SessionOptions | undefined) {
    this.session = node.session({ lossyText: true, ...options });
    this.#node = node;
    this.#options = options;
  }

  async begin(waits: boolean): Promise<void> {
    const leave = waits ? await acquireTransactionLock(this.#node) : () => {};
    try {
      await send(this, waits ? "begin immediate" : "begin");
    } catch (e) {
      leave();
      throw e;
    }
    this.#leave = leave;
  }

  /** Kysely knows that its transaction is over. */
  ended(): void {
    this.#leave?.();
    this.#leave = undefined;
  }

  async executeQuery<R>(query: CompiledQuery, options?: SignalOptions): Promise<QueryResult<R>> {
    const { signal } = options ?? {};
    let result;
    try {
      if (this.#leave !== undefined) checkInTransaction(this.session);
      result = await this.session.execute<R>(query.sql, query.parameters as Params, { signal });
    } catch (e) {
      // Only here does the async stack trace reach the application.
      if (e instanceof QuorumliteError) Error.captureStackTrace(e);
      throw e;
    }
    if (result.rows.columns.length > 0) return { rows: [...result.rows] };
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
    // Uncommitted writes, temporary tables and RETURNING rows cannot be streamed.
    if (
      this.#leave !== undefined ||
      this.session.inTransaction ||
      this.session.hasTemporary ||
      query.query.kind !== "SelectQueryNode"
    ) {
      yield await this.executeQuery<R>(query, options);
      return;
    }
    const { consistency, timeoutMs } = this.#options ?? {};
    const read = { consistency, timeoutMs, signal: options?.signal };
    let rows: R[] = [];
    for await (const row of await this.#node.queryStream<R>(
      query.sql,
      query.parameters as Params,
      read,
    )) {
      if (rows.push(row) < chunkSize) continue;
      yield { rows };
      rows = [];
    }
    if (rows.length > 0) yield { rows };
  }
}

async function send(connection: DatabaseConnection, sql: string): Promise<void> {
  await connection.executeQuery(CompiledQuery.raw(sql));
}

/** The driver of `QuorumliteDialect`. */
export class QuorumliteDriver implements Driver {
  readonly #config: QuorumliteDialectConfig;
  readonly #all = new Set<Connection>();
  readonly #idle: Connection[] = [];
  #node: Node | undefined;
  /**
   * The connection that has temporary tables. While it exists, all statements use it: elsewhere, a
   * temporary table's name could resolve to a replicated table.
   */
  #only: Connection | undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(config: QuorumliteDialectConfig) {
    this.#config = config;
  }

  async init(): Promise<void> {
    const { node } = this.#config;
    this.#node = typeof node === "function" ? await node() : node;
  }

  async acquireConnection(): Promise<DatabaseConnection> {
    while (this.#only !== undefined) {
      const place = this.#idle.indexOf(this.#only);
      if (place >= 0) return this.#idle.splice(place, 1)[0] as Connection;
      await new Promise<void>((wake) => this.#waiting.push(wake));
    }
    const idle = this.#idle.pop();
    if (idle !== undefined) return idle;
    if (this.#node === undefined) throw new TypeError("call init() of the driver first");
    const connection = new Connection(this.#node, this.#config.session);
    await this.#config.onCreateConnection?.(connection);
    this.#all.add(connection);
    return connection;
  }

  /** Every level of isolation is met: a transaction is serializable. */
  beginTransaction(connection: DatabaseConnection, settings: TransactionSettings): Promise<void> {
    const waits =
      this.#config.transactionMode !== "optimistic" && settings.accessMode !== "read only";
    return (connection as Connection).begin(waits);
  }

  async commitTransaction(connection: DatabaseConnection): Promise<void> {
    await send(connection, "commit");
    (connection as Connection).ended();
  }

  async rollbackTransaction(connection: DatabaseConnection): Promise<void> {
    // An error that has ended the transaction, as a conflict does, must not be hidden by that of this statement.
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
    const connection = released as Connection;
    connection.ended();
    const { session } = connection;
    if (this.#only === connection) this.#only = undefined;
    // The next user's writes must not join an abandoned transaction.
    const isKept = !session.inTransaction && !(session.hasTemporary && this.#only !== undefined);
    if (isKept && session.hasTemporary) this.#only = connection;
    if (isKept) this.#idle.push(connection);
    for (const wake of this.#waiting.splice(0)) wake();
    if (isKept) return;
    this.#all.delete(connection);
    await (session.inTransaction ? session.close() : refuseTemporary(session));
  }

  async destroy(): Promise<void> {
    await Promise.all([...this.#all].map(({ session }) => session.close()));
    if (typeof this.#config.node === "function") await this.#node?.close();
  }
}
