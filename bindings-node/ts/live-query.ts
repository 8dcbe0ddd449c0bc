/**
 * Live queries from the query objects of Kysely and Drizzle.
 *
 * Only the library can turn rows into its results, with its plugins, column types and relations. So
 * the query object is executed once for each result, and its session answers with the rows of the
 * live query instead of asking SQLite.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import * as check from "./arguments.js";
import type { Context } from "./context.js";
import type { NativeNode, NativeSql } from "./native.js";
import { Subscription, type SubscriptionOptions } from "./subscription.js";
import type { Rows } from "./types.js";
import { type Watch, openWatch } from "./watch.js";

interface Interceptor {
  /** A new connection may run other statements first. */
  sql: string;
  rows(database: NativeNode, statement: NativeSql): Promise<Rows>;
}

const interceptor = new AsyncLocalStorage<Interceptor>();

/** The rows for `statement`, if it is being executed for a live query. */
export function interceptedRows<R>(context: Context, statement: NativeSql) {
  const current = interceptor.getStore();
  if (current?.sql !== statement[0]) return undefined;
  return current.rows(context.native, statement) as Promise<Rows<R>>;
}

/** Starts a live query. `execute` runs the query object, whose text is `sql`. */
export async function watchQuery<T>(
  sql: string,
  execute: () => PromiseLike<T>,
  options: SubscriptionOptions | undefined,
): Promise<Subscription<T>> {
  const signal = check.signalOption(options, "watch");
  // The library may start its work only when the result is awaited.
  const executeWith = (rows: Interceptor["rows"]) =>
    interceptor.run({ sql, rows }, async () => await execute());

  const opened: { watch?: Watch; node?: NativeNode } = {};
  const open: Interceptor["rows"] = async (node, statement) => {
    opened.node = node;
    opened.watch = await openWatch(node, statement, signal);
    return (await opened.watch.next()) as Rows;
  };
  const first = await executeWith(open).catch(async (e: unknown) => {
    await opened.watch?.close();
    throw e;
  });
  const { watch, node } = opened;
  if (!watch || !node) {
    throw new TypeError("watch takes a query on a Quorumlite database, without a cache");
  }

  const unread = [first];
  const next = async (timeout: number | undefined) => {
    if (unread.length > 0) return unread.pop() as T;
    const rows = await watch.next({ timeoutMs: timeout && timeout * 1000 });
    return rows && executeWith(async () => rows);
  };
  return new Subscription<T>({ node, next, close: () => watch.close() }, signal);
}
