/**
 * `Connection`: runs Drizzle's statements. Outside a transaction each has its own session, so they
 * run concurrently.
 */

import { checkInTransaction, refuseTemporary } from "../driven.js";
import type { Node } from "../node.js";
import { inOrder } from "../order.js";
import { type Session, executeUnlimited } from "../session.js";
import type { Param, SessionOptions, Sql, TransactionResult } from "../types.js";

export type Executed = TransactionResult;

/** Runs statements, inside or outside a transaction. */
export class Connection {
  readonly #node: Node;
  readonly #options: SessionOptions;
  /** The transaction's session. */
  readonly #session: Session | undefined;
  readonly #inOrder = inOrder();

  constructor(node: Node, options: SessionOptions, session?: Session) {
    this.#node = node;
    this.#options = options;
    this.#session = session;
  }

  execute(sql: string, params?: readonly Param[]): Promise<Executed> {
    return this.#within((session) => executeUnlimited(session, sql, params));
  }

  /** As one write. */
  async batch(queries: Sql[]): Promise<Executed[]> {
    const statements = queries.map(({ sql, params }) => ({ sql, params }));
    if (statements.length === 0) return [];
    const results = await this.#within((session) => session.executeBatch(statements));
    let last: number | bigint = 0;
    return results.map(({ rows, rowsAffected, lastInsertRowid }) => {
      last = Number(lastInsertRowid) === 0 ? last : lastInsertRowid;
      return { rows, rowsAffected, lastInsertRowid: last };
    });
  }

  /** Commits unless `work` throws. `behavior` is the keyword after BEGIN, if any. */
  async transaction<T>(
    behavior: string | undefined,
    work: (connection: Connection) => Promise<T>,
  ): Promise<T> {
    const session = this.#node.session(this.#options);
    const inside = new Connection(this.#node, this.#options, session);
    try {
      await session.execute(`begin ${behavior ?? ""}`);
      const result = await work(inside);
      await inside.execute("commit");
      return result;
    } finally {
      await session.close();
    }
  }

  /** Rolls back the writes of `work` if it throws. */
  async savepoint<T>(name: string, work: () => Promise<T>): Promise<T> {
    await this.execute(`savepoint ${name}`);
    try {
      const result = await work();
      await this.execute(`release ${name}`);
      return result;
    } catch (e) {
      // Some errors have already ended the transaction.
      if (this.#session?.inTransaction) {
        await this.execute(`rollback to ${name}`);
        await this.execute(`release ${name}`);
      }
      throw e;
    }
  }

  async #within<T>(work: (session: Session) => Promise<T>): Promise<T> {
    const own = this.#session;
    if (own !== undefined) {
      return this.#inOrder(() => {
        checkInTransaction(own);
        return work(own);
      });
    }
    const session = this.#node.session(this.#options);
    const result = await work(session);
    await refuseTemporary(session);
    if (!session.inTransaction) return result;
    await session.close();
    throw new TypeError(
      "the next statement would not be in this transaction: use db.transaction()",
    );
  }
}
