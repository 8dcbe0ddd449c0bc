/** `Session`: a SQLite connection. */

import * as check from "./arguments.js";
import type { Context } from "./context.js";
import { checkStatement, withinSession } from "./enclosing.js";
import { interceptedRows } from "./live-query.js";
import type { NativeResult, NativeSession, NativeUnlimited } from "./native.js";
import { inOrder } from "./order.js";
import { type Soon, after, call, callSoon, unwrap } from "./outcome.js";
import { toTransactionResult } from "./rows.js";
import { Statements } from "./statements.js";
import { batches } from "./stream.js";
import type { Traced } from "./tracing.js";
import type {
  Bindable,
  Row,
  SignalOptions,
  Sql,
  Statement,
  StatementInfo,
  TransactionResult,
  Value,
} from "./types.js";

// Only this package can make a Session.
const MADE_BY_NODE = Symbol("made by session");

/** Makes the public form of a session. */
export let toSession: (from: NativeSession, context: Context) => Session;

type DriverCall = [sql: string, params: unknown, signal?: AbortSignal | undefined];

/** For drivers: `session.execute` without a limit on the size of the result. It may throw at once. */
export let executeUnlimited: <R = Row>(
  session: Session,
  ...args: DriverCall
) => Soon<TransactionResult<R>>;

/** For drivers: yields a result of any size in batches, inside or outside a transaction. */
export let queryBatches: <R>(session: Session, ...args: DriverCall) => AsyncGenerator<R[]>;

/** For drivers: runs the function of the session's open transaction. See `enclosing.ts`. */
export let enclose: <T>(session: Session, work: () => Promise<T>) => Promise<T>;

type WithRest = Exclude<NativeUnlimited, NativeResult>;

function hasRest(from: NativeUnlimited): from is WithRest {
  return typeof from === "object" && !Array.isArray(from);
}

async function withRest<R>(
  from: WithRest,
  signal: AbortSignal | undefined,
): Promise<TransactionResult<R>> {
  const result = await toTransactionResult<R>(from.result);
  for await (const rows of batches<R>(from.rest, signal)) {
    result.rows.push(...rows);
    (result.rows.arrays as (readonly Value[])[]).push(...rows.arrays);
  }
  return result;
}

/**
 * A SQLite connection of its own, created by `node.session`.
 *
 * It accepts all of SQLite, including BEGIN, PRAGMAs, temporary objects and ATTACH. Outside a transaction, each
 * statement commits by itself. A transaction takes the cluster-wide write lock at its first write
 * or at BEGIN IMMEDIATE. Writers wait for it in order, without blocking the event loop, and a
 * `signal` cancels the wait. BEGIN CONCURRENT starts an optimistic transaction instead.
 *
 * `last_insert_rowid()`, `changes()` and `total_changes()` are per session. Statements run in call
 * order. Aborting one rolls the open transaction back.
 */
export class Session {
  readonly #native: NativeSession;
  readonly #context: Context;
  readonly #inOrder = inOrder();
  readonly #sql: Statements;
  #closing: Promise<void> | undefined;

  static {
    toSession = (from, context) => new Session(MADE_BY_NODE, from, context);
    executeUnlimited = (session, sql, params, signal) =>
      session.#executeUnlimited(sql, params, signal);
    queryBatches = (session, ...args) => session.#queryBatches(...args);
    enclose = (session, work) => withinSession(session.#native, work);
  }

  private constructor(token: symbol, from: NativeSession, context: Context) {
    if (token !== MADE_BY_NODE) {
      throw new TypeError("Session has no public constructor: use node.session()");
    }
    this.#native = from;
    this.#context = context;
    const admit = (sql: Traced) => this.#admit(sql);
    this.#sql = new Statements(from.statements(), context, { inOrder: this.#inOrder, admit });
  }

  #admit(sql: Traced): void {
    if (typeof sql === "string") checkStatement(this.#context.native, this.#native, sql);
    else for (const [text] of sql) this.#admit(text);
  }

  /**
   * Runs one statement of any kind. A query's result is in `rows`. Most errors leave the
   * transaction open; check `inTransaction`.
   *
   * @throws {@link QuorumliteError}
   * - `Sql` if the SQL or its parameters are invalid.
   * - `Constraint` if the data violates a constraint.
   * - `Forbidden` if this node may not run the statement.
   * - `Busy` if the write lock was not free within `PRAGMA busy_timeout` (`SQLITE_BUSY`).
   * - `Conflict` if another write changed what the transaction read. Roll back and retry.
   */
  async execute<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: SignalOptions,
  ): Promise<TransactionResult<R>> {
    const signal = check.signalOption(options, "execute");
    return this.#sql.execute(sql, params, { signal }, toTransactionResult<R>);
  }

  #executeUnlimited<R>(
    sql: string,
    params: unknown,
    signal: AbortSignal | undefined,
  ): Soon<TransactionResult<R>> {
    const statement = check.statement(sql, params, this.#context.dates);
    const live = interceptedRows<R>(this.#context, statement);
    if (live)
      return live.then((rows) => ({ rows, rowsAffected: 0, lastInsertRowid: 0, outboxId: null }));
    const [text] = statement;
    // A later `close` must wait for the last batch.
    return this.#sql.run(text, [statement], () => {
      this.#admit(text);
      const begun = callSoon(
        signal,
        this.#sql.startUnlimited(statement),
        (late) => hasRest(late) && late.rest.close(),
      );
      return after(begun, (from) =>
        hasRest(from) ? withRest<R>(from, signal) : toTransactionResult<R>(from),
      );
    });
  }

  async *#queryBatches<R>(...[sql, params, signal]: DriverCall): AsyncGenerator<R[]> {
    yield* batches<R>(await this.#sql.queryStream(sql, params, { signal }, true), signal);
  }

  /**
   * Runs several writes atomically, with one result each.
   *
   * @throws {@link QuorumliteError} As for `execute`.
   */
  async executeBatch(
    statements: Iterable<Statement> & object,
    options?: SignalOptions,
  ): Promise<TransactionResult[]> {
    const signal = check.signalOption(options, "executeBatch");
    return this.#sql.executeBatch(statements, { signal }, toTransactionResult<Row>);
  }

  /**
   * Returns a statement's parameters and result columns without running it.
   *
   * @throws {@link QuorumliteError} `Sql` if the statement does not compile.
   */
  async describe(sql: string, options?: SignalOptions): Promise<StatementInfo> {
    const statement = check.text(sql, "sql");
    const signal = check.signalOption(options, "describe");
    return this.#inOrder(() => call(signal, (cancel) => this.#native.describe(statement, cancel)));
  }

  /** Whether a transaction is open: after a BEGIN, until it ends. */
  get inTransaction(): boolean {
    return this.#native.inTransaction;
  }

  /** Whether it has ever created a temporary object: a name may then mean something else here than in other sessions. */
  get hasTemporary(): boolean {
    return this.#native.hasTemporary;
  }

  /**
   * The rowid of the last row that this session inserted, or 0. In an optimistic transaction,
   * reading it can cause a conflict.
   */
  get lastInsertRowid(): number | bigint {
    return this.#native.lastInsertRowid();
  }

  /** The rows that the last INSERT, UPDATE or DELETE of this session changed. */
  get changes(): number {
    return this.#native.changes();
  }

  /** The number of rows changed since the session was opened. */
  get totalChanges(): number {
    return this.#native.totalChanges();
  }

  /**
   * A log index that covers everything written and read through the node. Pass it as `after` to a
   * session on any node to read data at least as recent.
   */
  get index(): number {
    return this.#native.index;
  }

  /** Rolls back any open transaction, after the statements that were called before. Further calls do nothing. */
  close(): Promise<void> {
    this.#closing ??= this.#inOrder(async () => void unwrap(await this.#native.close()));
    return this.#closing;
  }

  /** Closes: `await using session = node.session()`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
