/** `Watch`: a live query. */

import { type NativeNode, type NativeSql, native } from "./native.js";
import { call, unwrap } from "./outcome.js";
import { toRows } from "./rows.js";
import { Subscription } from "./subscription.js";
import type { Row, Rows } from "./types.js";

/**
 * A live query, from `node.watch`. Each value is a complete result. If the query starts to fail,
 * `next` rejects once, and the following call waits for a different outcome.
 */
export type Watch<R = Row> = Subscription<Rows<R>>;

/** Starts a live query; `signal` closes it. */
export async function openWatch<R>(
  node: NativeNode,
  sql: NativeSql,
  signal: AbortSignal | undefined,
): Promise<Watch<R>> {
  const watch = await call(
    signal,
    (cancel) => native.openWatch(node, sql, cancel),
    (late) => late.close(),
  );
  const next = async (timeout: number | undefined) => {
    const rows = unwrap(await watch.next(timeout));
    return rows && toRows<R>(rows);
  };
  return new Subscription<Rows<R>>({ node, next, close: async () => watch.close() }, signal);
}
