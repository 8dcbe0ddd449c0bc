/** `Statements`: the SQL calls that `Database`, `Transaction` and `Session` have in common. */

import * as check from "./arguments.js";
import type { Context } from "./context.js";
import type {
  NativeResult,
  NativeRows,
  NativeSql,
  NativeStatements,
  NativeStream,
} from "./native.js";
import type { InOrder } from "./order.js";
import { type Soon, type Start, after, callSoon, unwrap } from "./outcome.js";
import { toRowsSync } from "./rows.js";
import { type Traced, traced, tracedSync } from "./tracing.js";
import type { Rows } from "./types.js";

/** The checked options of a call. Only a database has native ones. */
export interface Options {
  readonly native?: object | undefined;
  readonly signal: AbortSignal | undefined;
}

/** The ways in which the three differ. */
interface Rules {
  /** Unset if calls run concurrently. */
  readonly inOrder?: InOrder;
  /** Throws if a statement that may write must not start. */
  readonly admit?: (sql: Traced) => void;
}

/** Converts a native result to its public form. */
type Convert<From, To> = (from: From) => Soon<To>;

/** These methods may throw at once, so the public ones that call them are `async`. */
export class Statements {
  readonly #native: NativeStatements;
  readonly #context: Context;
  readonly #rules: Rules;

  constructor(native: NativeStatements, context: Context, rules: Rules) {
    this.#native = native;
    this.#context = context;
    this.#rules = rules;
  }

  /** Runs `work` in its turn, and reports it as `sql`. `bound` has the parameters that it uses. */
  run<T>(sql: Traced, bound: readonly NativeSql[], work: () => Soon<T>): Soon<T> {
    const { inOrder } = this.#rules;
    if (inOrder === undefined) return traced(this.#context, sql, work);
    return traced(this.#context, sql, () => inOrder(work, () => check.copyBytes(bound)));
  }

  #write<T>(
    sql: Traced,
    bound: readonly NativeSql[],
    options: Options | undefined,
    start: Start<T>,
  ): Soon<T> {
    return this.run(sql, bound, () => {
      this.#rules.admit?.(sql);
      return callSoon(options?.signal, start);
    });
  }

  query<T>(
    sql: unknown,
    params: unknown,
    options: Options | undefined,
    convert: Convert<NativeRows, T>,
  ): Soon<T> {
    const statement = check.statement(sql, params, this.#context.dates);
    const [text, names, values] = statement;
    const start: Start<NativeRows> = (cancel) =>
      this.#native.query(text, names, check.packed(values), options?.native, cancel);
    return after(
      this.run(text, [statement], () => callSoon(options?.signal, start)),
      convert,
    );
  }

  querySync<R>(sql: unknown, params: unknown, options: Options | undefined): Rows<R> {
    const [text, names, values] = check.statement(sql, params, this.#context.dates);
    const read = () =>
      unwrap(this.#native.querySync(text, names, check.packed(values), options?.native));
    return toRowsSync(tracedSync(this.#context, text, read));
  }

  /** `mayWrite` is for a session, which streams the result of any statement. */
  queryStream(
    sql: unknown,
    params: unknown,
    options: Options,
    mayWrite = false,
  ): Soon<NativeStream> {
    const statement = check.statement(sql, params, this.#context.dates);
    return this.run(statement[0], [statement], () => {
      if (mayWrite) this.#rules.admit?.(statement[0]);
      return callSoon(
        options.signal,
        (cancel) => this.#native.queryStream(statement, options.native, cancel),
        (late) => late.close(),
      );
    });
  }

  execute<T>(
    sql: unknown,
    params: unknown,
    options: Options | undefined,
    convert: Convert<NativeResult, T>,
  ): Soon<T> {
    const statement = check.statement(sql, params, this.#context.dates);
    const [text, names, values] = statement;
    const result = this.#write(text, [statement], options, (cancel) =>
      this.#native.execute(text, names, check.packed(values), options?.native, cancel),
    );
    return after(result, convert);
  }

  async executeBatch<T>(
    statements: unknown,
    options: Options,
    convert: Convert<NativeResult, T>,
  ): Promise<T[]> {
    const batch = check.statements(statements, this.#context.dates);
    const results = await this.#write(batch, batch, options, (cancel) =>
      this.#native.executeBatch(batch, options.native, cancel),
    );
    return Promise.all(results.map((result) => convert(result)));
  }

  executeMany<T>(
    sql: unknown,
    rows: unknown,
    options: Options,
    convert: Convert<NativeResult, T>,
  ): Soon<T> {
    const text = check.text(sql, "sql");
    const all = check.parameterRows(rows, this.#context.dates);
    const result = this.#write(text, all, options, (cancel) =>
      this.#native.executeMany(text, all, options.native, cancel),
    );
    return after(result, convert);
  }
}
