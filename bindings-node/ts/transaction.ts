/** `Transaction` and its retry loop. */

import * as check from "./arguments.js";
import type { Context } from "./context.js";
import { within } from "./enclosing.js";
import { QuorumliteError } from "./errors.js";
import { type NativeStatements, native } from "./native.js";
import { type InOrder, inOrder } from "./order.js";
import { call, callSoon, isPromise } from "./outcome.js";
import { toTransactionResult } from "./rows.js";
import { type Options, Statements } from "./statements.js";
import { type RowStream, toStream } from "./stream.js";
import { traced } from "./tracing.js";
import type { Bindable, Row, Rows, Sql, Statement, TransactionResult, Value } from "./types.js";

// Only this module can make a Transaction.
const MADE_BY_NODE = Symbol("made by transaction");
let make: (
  on: NativeStatements,
  inOrder: InOrder,
  context: Context,
  signal: AbortSignal | undefined,
) => Transaction;

/**
 * An interactive transaction, passed to the callback of `node.transaction`.
 *
 * By default it holds the write lock from its first statement on (`TransactionMode`). It sees its
 * own writes. Statements run in call order. After a
 * failed statement the transaction continues as in SQLite.
 */
export class Transaction {
  readonly #on: NativeStatements;
  readonly #context: Context;
  readonly #inOrder: InOrder;
  readonly #sql: Statements;
  readonly #options: Options;

  static {
    make = (on, inOrder, context, signal) =>
      new Transaction(MADE_BY_NODE, on, inOrder, context, signal);
  }

  private constructor(
    token: symbol,
    on: NativeStatements,
    inOrder: InOrder,
    context: Context,
    signal: AbortSignal | undefined,
  ) {
    if (token !== MADE_BY_NODE) {
      throw new TypeError(
        "Transaction has no public constructor: use await node.transaction(async (tx) => { ... })",
      );
    }
    this.#on = on;
    this.#context = context;
    this.#inOrder = inOrder;
    this.#sql = new Statements(on, context, { inOrder });
    this.#options = { signal };
  }

  /**
   * Runs a query that sees this transaction's writes.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the SQL or its parameters are invalid.
   * - `Forbidden` if the statement writes.
   * - `Busy` if the transaction exceeded its idle or total timeout.
   * - `Conflict` if the transaction lost its snapshot.
   */
  async query<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
  ): Promise<Rows<R>> {
    return this.#sql.query<R>(sql, params, this.#options);
  }

  /**
   * Runs a query and returns its first row, or null if there is none.
   *
   * @throws {@link QuorumliteError} As for `query`.
   */
  async queryOne<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
  ): Promise<R | null> {
    return this.#sql.queryOne<R>(sql, params, this.#options);
  }

  /**
   * Runs a query and returns the first column of its first row, or null if there is no row.
   *
   * @throws {@link QuorumliteError} As for `query`.
   */
  async queryValue<V extends Value = Value, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
  ): Promise<V | null> {
    return this.#sql.queryValue<V>(sql, params, this.#options);
  }

  /**
   * Streams a result of any size. Read it before the transaction ends.
   *
   * @throws {@link QuorumliteError} As for `query`.
   */
  async queryStream<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
  ): Promise<RowStream<R>> {
    const opened = await this.#sql.queryStream(sql, params, this.#options);
    return toStream<R>(opened, this.#options.signal);
  }

  /**
   * Runs one write.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the SQL or its parameters are invalid.
   * - `Constraint` if the data violates a constraint.
   * - `Forbidden` if the statement needs a session, as ATTACH and BEGIN do.
   * - `Busy` if the write lock was not free in time, or the transaction took too long.
   */
  async execute<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
  ): Promise<TransactionResult<R>> {
    return this.#sql.execute(sql, params, this.#options, toTransactionResult<R>);
  }

  /**
   * Runs several writes atomically, with one result each.
   *
   * @throws {@link QuorumliteError} As for `execute`.
   */
  async executeBatch(statements: Iterable<Statement> & object): Promise<TransactionResult[]> {
    return this.#sql.executeBatch(statements, this.#options, toTransactionResult<Row>);
  }

  /**
   * Runs `sql` once with each of `rows` as its parameters, atomically. It takes the write lock. The
   * result has the total of the changed rows, and no rows.
   *
   * @throws {@link QuorumliteError} As for `execute`.
   */
  async executeMany<P extends object = object>(
    sql: string,
    rows: Iterable<Bindable<P>> & object,
  ): Promise<TransactionResult> {
    return this.#sql.executeMany(sql, rows, this.#options, toTransactionResult<Row>);
  }

  /**
   * Runs `work` in a savepoint and returns its result. An exception rolls back to the savepoint and
   * is rethrown; the transaction continues if it is caught. Savepoints must nest, not overlap.
   *
   * @throws {@link QuorumliteError} `Config` if savepoints overlap instead of nesting
   * (`CONFIG_INVALID`).
   */
  async savepoint<T>(work: (tx: Transaction) => T | PromiseLike<T>): Promise<T> {
    if (typeof work !== "function") {
      throw new TypeError(`savepoint takes a function, not ${check.describe(work)}`);
    }
    const number = await this.#inOrder(() =>
      call(this.#options.signal, (cancel) => native.beginSavepoint(this.#on, cancel)),
    );
    const end = (keep: boolean, signal: AbortSignal | undefined) =>
      this.#inOrder(() =>
        call(signal, (cancel) => native.endSavepoint(this.#on, number, keep, cancel)),
      );
    let result: T;
    try {
      result = await work(this);
    } catch (e) {
      // If this fails, the transaction cannot be committed.
      await end(false, undefined).catch(() => {});
      throw e;
    }
    await end(true, this.#options.signal);
    return result;
  }

  /** The name of its database. */
  get database(): string {
    return this.#context.database;
  }

  /** The log index of the commit; null before it. Keep the transaction to read it afterwards. */
  get index(): number | null {
    return native.indexOf(this.#on);
  }
}

/** Runs `work` in a transaction that the caller ends, and waits for its pending statements. */
export async function runCallback(
  on: NativeStatements,
  work: (tx: Transaction) => unknown,
  context: Context,
  signal: AbortSignal | undefined,
): Promise<void> {
  const next = inOrder();
  try {
    await within(on, () => work(make(on, next, context, signal)));
  } finally {
    await next(() => {});
  }
}

/** Runs `work` in a transaction and commits it, retrying conflicts while the core allows. */
export async function runTransaction<T>(
  first: NativeStatements,
  readOnly: boolean,
  work: (tx: Transaction) => T | PromiseLike<T>,
  context: Context,
  signal: AbortSignal | undefined,
): Promise<T> {
  for (let on = first; ;) {
    const next = inOrder();
    try {
      const tx = make(on, next, context, signal);
      // No write can wait for a read-only transaction.
      const result = await (readOnly ? work(tx) : within(on, () => work(tx)));
      const committed = traced(context, "COMMIT", () =>
        next(() => callSoon(signal, (cancel) => native.commit(on, cancel))),
      );
      if (isPromise(committed)) await committed;
      return result;
    } catch (e) {
      // A no-op after a commit.
      await next(() => call(undefined, () => native.rollback(on)));
      const conflict = e instanceof QuorumliteError && e.kind === "Conflict";
      const again = conflict ? await call(signal, (cancel) => native.retry(on, cancel)) : null;
      if (again === null) throw e;
      on = again;
    }
  }
}
