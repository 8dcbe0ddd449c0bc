/** `Statements`: the SQL calls that `Database`, `Transaction` and `Session` have in common. */

import * as check from "./arguments.js";
import type { Context } from "./context.js";
import {
  type NativeResult,
  type NativeRows,
  type NativeSingleCall,
  type NativeSql,
  type NativeStatements,
  type NativeStream,
  type NativeUnlimited,
  type ParameterRun,
  type Pending,
  native,
} from "./native.js";
import type { InOrder } from "./order.js";
import { type Soon, type Start, after, callSoon, unwrap } from "./outcome.js";
import { firstRow, firstValue, toRows, toRowsSync } from "./rows.js";
import { type Traced, traced, tracedSync } from "./tracing.js";
import type { Rows, Value } from "./types.js";

const single = native.singleCalls();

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

/** Has the parameters of a call. */
type Bound = readonly (NativeSql | ParameterRun)[];

/** Converts a native result to its public form. */
type Convert<From, To> = (from: From) => Soon<To>;

/** These methods may throw at once, so the public ones that call them are `async`. */
export class Statements {
  readonly #on: NativeStatements;
  readonly #context: Context;
  readonly #rules: Rules;

  constructor(on: NativeStatements, context: Context, rules: Rules) {
    this.#on = on;
    this.#context = context;
    this.#rules = rules;
  }

  /** Runs `work` in its turn, and reports it as `sql`. `bound` has the parameters that it uses. */
  run<T>(sql: Traced, bound: Bound, work: () => Soon<T>): Soon<T> {
    const { inOrder } = this.#rules;
    if (inOrder === undefined) return traced(this.#context, sql, work);
    return traced(this.#context, sql, () => inOrder(work, () => check.copyBytes(bound)));
  }

  #write<T>(sql: Traced, bound: Bound, options: Options | undefined, start: Start<T>): Soon<T> {
    return this.run(sql, bound, () => {
      this.#rules.admit?.(sql);
      return callSoon(options?.signal, start);
    });
  }

  #starter<T>(
    call: NativeSingleCall<Pending<T>>,
    statement: NativeSql,
    options: Options | undefined,
  ): Start<T> {
    return (cancel) => {
      const values = check.spread(statement[2]);
      return call(this.#on, options?.native, cancel, statement[0], statement[1], ...values);
    };
  }

  #read(
    call: NativeSingleCall<Pending<NativeRows>>,
    sql: unknown,
    params: unknown,
    options: Options | undefined,
  ): Soon<NativeRows> {
    const statement = check.statement(sql, params, this.#context.dates);
    const start = this.#starter(call, statement, options);
    return this.run(statement[0], [statement], () => callSoon(options?.signal, start));
  }

  query<R>(sql: unknown, params: unknown, options: Options | undefined): Soon<Rows<R>> {
    return after(this.#read(single.query, sql, params, options), toRows<R>);
  }

  queryOne<R>(sql: unknown, params: unknown, options: Options | undefined): Soon<R | null> {
    return after(this.#read(single.queryFirst, sql, params, options), firstRow<R>);
  }

  queryValue<V extends Value>(
    sql: unknown,
    params: unknown,
    options: Options | undefined,
  ): Soon<V | null> {
    return after(this.#read(single.queryFirst, sql, params, options), firstValue<V>);
  }

  querySync<R>(sql: unknown, params: unknown, options: Options | undefined): Rows<R> {
    const [text, names, given] = check.statement(sql, params, this.#context.dates);
    const values = check.spread(given);
    const read = () =>
      unwrap(single.querySync(this.#on, options?.native, undefined, text, names, ...values));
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
        (cancel) => native.queryStream(this.#on, statement, options.native, cancel),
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
    const start = this.#starter(single.execute, statement, options);
    return after(this.#write(statement[0], [statement], options, start), convert);
  }

  /** Starts a statement of a session, whose result may have any size. The caller has the turn. */
  startUnlimited(statement: NativeSql): Start<NativeUnlimited> {
    return this.#starter(single.executeUnlimited, statement, undefined);
  }

  async executeBatch<T>(
    statements: unknown,
    options: Options,
    convert: Convert<NativeResult, T>,
  ): Promise<T[]> {
    const batch = check.statements(statements, this.#context.dates);
    const results = await this.#write(batch, batch, options, (cancel) =>
      native.executeBatch(this.#on, batch, options.native, cancel),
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
    const all = check.parameterRuns(rows, this.#context.dates);
    const result = this.#write(text, all, options, (cancel) =>
      native.executeMany(this.#on, text, all, options.native, cancel),
    );
    return after(result, convert);
  }
}
