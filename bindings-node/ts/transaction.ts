/** `Transaction` and its retry loop. */

import * as check from "./arguments.js";
import { QuorumliteError } from "./errors.js";
import type { NativeAttempts, NativeTransaction } from "./native.js";
import { type InOrder, inOrder } from "./order.js";
import { call, unwrap } from "./outcome.js";
import { toRows, toTransactionResult } from "./rows.js";
import { type RowStream, toStream } from "./stream.js";
import type { Bindable, Dates, Row, Rows, Sql, Statement, TransactionResult } from "./types.js";

// Only this module can make a Transaction.
const MADE_BY_NODE = Symbol("made by transaction");
let make: (
  native: NativeTransaction,
  inOrder: InOrder,
  dates: Dates | undefined,
  signal: AbortSignal | undefined,
) => Transaction;

/**
 * An interactive transaction, passed to the callback of `node.transaction`.
 *
 * It runs on a local snapshot taken at its first statement and sees its own writes. Other writers
 * wait only if it holds the write lock (`TransactionMode`). Statements run in call order. After a
 * failed statement the transaction continues as in SQLite.
 */
export class Transaction {
  readonly #native: NativeTransaction;
  readonly #dates: Dates | undefined;
  readonly #inOrder: InOrder;
  readonly #signal: AbortSignal | undefined;

  static {
    make = (native, inOrder, dates, signal) =>
      new Transaction(MADE_BY_NODE, native, inOrder, dates, signal);
  }

  private constructor(
    token: symbol,
    native: NativeTransaction,
    inOrder: InOrder,
    dates: Dates | undefined,
    signal: AbortSignal | undefined,
  ) {
    if (token !== MADE_BY_NODE) {
      throw new TypeError(
        "Transaction has no public constructor: use await node.transaction(async (tx) => { ... })",
      );
    }
    this.#native = native;
    this.#dates = dates;
    this.#inOrder = inOrder;
    this.#signal = signal;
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
    const statement = check.statement(sql, params, this.#dates);
    const rows = await this.#inOrder(() =>
      call(this.#signal, (cancel) => this.#native.query(statement, cancel)),
    );
    return toRows<R>(rows);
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
    const statement = check.statement(sql, params, this.#dates);
    const opened = await this.#inOrder(() =>
      call(
        this.#signal,
        (cancel) => this.#native.queryStream(statement, cancel),
        (late) => late.close(),
      ),
    );
    return toStream<R>(opened, this.#signal);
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
    const statement = check.statement(sql, params, this.#dates);
    const result = await this.#inOrder(() =>
      call(this.#signal, (cancel) => this.#native.execute(statement, cancel)),
    );
    return toTransactionResult<R>(result);
  }

  /**
   * Runs several writes atomically, with one result each.
   *
   * @throws {@link QuorumliteError} As for `execute`.
   */
  async executeBatch(statements: Iterable<Statement> & object): Promise<TransactionResult[]> {
    const batch = check.statements(statements, this.#dates);
    const results = await this.#inOrder(() =>
      call(this.#signal, (cancel) => this.#native.executeBatch(batch, cancel)),
    );
    return Promise.all(results.map((result) => toTransactionResult<Row>(result)));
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
      call(this.#signal, (cancel) => this.#native.beginSavepoint(cancel)),
    );
    const end = (keep: boolean, signal: AbortSignal | undefined) =>
      this.#inOrder(() =>
        call(signal, (cancel) => this.#native.endSavepoint(number, keep, cancel)),
      );
    let result: T;
    try {
      result = await work(this);
    } catch (e) {
      // If this fails, the transaction cannot be committed.
      await end(false, undefined).catch(() => {});
      throw e;
    }
    await end(true, this.#signal);
    return result;
  }

  /** The log index of the commit; null before it. Keep the transaction to read it afterwards. */
  get index(): number | null {
    return this.#native.index;
  }
}

/** Runs `work` in a transaction that the caller ends, and waits for its pending statements. */
export async function runCallback(
  native: NativeTransaction,
  work: (tx: Transaction) => unknown,
  dates: Dates | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  const next = inOrder();
  try {
    await work(make(native, next, dates, signal));
  } finally {
    await next(() => Promise.resolve());
  }
}

/** Runs `work` in a transaction and commits it, retrying conflicts while `attempts` allows. */
export async function runTransaction<T>(
  attempts: NativeAttempts,
  work: (tx: Transaction) => T | PromiseLike<T>,
  dates: Dates | undefined,
  signal: AbortSignal | undefined,
): Promise<T> {
  for (;;) {
    const native = unwrap(attempts.begin());
    const next = inOrder();
    try {
      const result = await work(make(native, next, dates, signal));
      await next(() => call(signal, (cancel) => native.commit(cancel)));
      return result;
    } catch (e) {
      // A no-op after a commit.
      await next(() => call(undefined, () => native.rollback()));
      const conflict = e instanceof QuorumliteError && e.kind === "Conflict";
      if (!conflict || !(await call(signal, (cancel) => attempts.prepareRetry(native, cancel))))
        throw e;
    }
  }
}
