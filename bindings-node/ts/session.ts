/** `Session`: what a tool that was written for SQLite takes for its connection. */

import * as check from "./arguments.js";
import { perhapsAtOnce } from "./at-once.js";
import type { NativeSession } from "./native.js";
import { inOrder } from "./order.js";
import { call, unwrap } from "./outcome.js";
import { toTransactionResult } from "./rows.js";
import type {
  Bindable,
  Dates,
  Row,
  SignalOptions,
  Sql,
  Statement,
  StatementInfo,
  TransactionResult,
} from "./types.js";

// Only this package can make a Session.
const MADE_BY_NODE = Symbol("made by session");

/** Makes the public form of a session. */
export let toSession: (from: NativeSession, dates: Dates | undefined) => Session;

function signalOption(options: unknown, name: string) {
  return check.signal(check.options(options, name, ["signal"]).signal);
}

/**
 * A connection as SQLite has them; made by `node.session`.
 *
 * Statements come as text, BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE among them; outside of a
 * transaction each is carried out at once. An open transaction blocks nobody, and its COMMIT may fail with
 * a `Conflict`: then run it again from BEGIN on.
 *
 * `last_insert_rowid()`, `changes()` and `total_changes()` are those of this session, in SQL too. Statements run
 * one at a time, in the order of the calls; one of an open transaction that is aborted rolls that back.
 */
export class Session {
  readonly #native: NativeSession;
  readonly #dates: Dates | undefined;
  readonly #inOrder = inOrder();
  #closing: Promise<void> | undefined;

  static {
    toSession = (from, dates) => new Session(MADE_BY_NODE, from, dates);
  }

  private constructor(token: symbol, from: NativeSession, dates: Dates | undefined) {
    if (token !== MADE_BY_NODE) {
      throw new TypeError("a Session is made by: node.session()");
    }
    this.#native = from;
    this.#dates = dates;
  }

  /**
   * Carries out one statement, whatever it is; what it reads is in `rows`. An error of a statement leaves the
   * transaction open, unless `inTransaction` says otherwise.
   */
  async execute<R = Row, P extends object = object>(
    sql: string | Sql,
    params?: Bindable<P> | null,
    options?: SignalOptions,
  ): Promise<TransactionResult<R>> {
    const [statement, bound] = check.statement(sql, params, this.#dates);
    const signal = signalOption(options, "execute");
    const result = await this.#inOrder(() =>
      call(signal, (cancel) =>
        perhapsAtOnce((may) => this.#native.execute(statement, bound, may, cancel)),
      ),
    );
    return toTransactionResult<R>(result);
  }

  /** Writes with several statements, all or none of them, with a result for each. */
  async executeBatch(
    statements: Iterable<Statement> & object,
    options?: SignalOptions,
  ): Promise<TransactionResult[]> {
    const { sqls, params } = check.statements(statements, this.#dates);
    const signal = signalOption(options, "executeBatch");
    const results = await this.#inOrder(() =>
      call(signal, (cancel) => this.#native.executeBatch(sqls, params, cancel)),
    );
    return Promise.all(results.map((result) => toTransactionResult<Row>(result)));
  }

  /** Tells what a statement takes and gives, without running it. */
  async describe(sql: string, options?: SignalOptions): Promise<StatementInfo> {
    const statement = check.text(sql, "sql");
    const signal = signalOption(options, "describe");
    return this.#inOrder(() => call(signal, (cancel) => this.#native.describe(statement, cancel)));
  }

  /** Whether a transaction is open: after a BEGIN, until it ends. */
  get inTransaction(): boolean {
    return this.#native.inTransaction;
  }

  /** Whether it has temporary tables or views: a name may then mean something else here than in other sessions. */
  get hasTemporary(): boolean {
    return this.#native.hasTemporary;
  }

  /**
   * The rowid of the last row that this session inserted; 0 before that. Within a transaction, to read it is to
   * rely on it: if it is another one when the transaction commits, that is a conflict.
   */
  get lastInsertRowid(): number | bigint {
    return this.#native.lastInsertRowid();
  }

  /** The rows that the last INSERT, UPDATE or DELETE of this session changed. */
  get changes(): number {
    return this.#native.changes();
  }

  /** The rows that all of them changed. */
  get totalChanges(): number {
    return this.#native.totalChanges();
  }

  /**
   * A log index that covers all that was written and read through the node. A session on any node that was
   * opened with it as `after` sees at least that.
   */
  get index(): number {
    return this.#native.index;
  }

  /** Rolls back what is open, after the statements that were called before. Closing again is harmless. */
  close(): Promise<void> {
    this.#closing ??= this.#inOrder(async () => void unwrap(await this.#native.close()));
    return this.#closing;
  }

  /** Closes: `await using session = node.session()`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
