/** Tracks the transactions that enclose a call, so that a write does not wait for one of them. */

import { AsyncLocalStorage } from "node:async_hooks";
import type { NativeNode, NativeTransaction } from "./native.js";
import { unwrap } from "./outcome.js";

const enclosing = new AsyncLocalStorage<readonly NativeTransaction[]>();

/** Runs `work`, the function of `transaction`. */
export function within<T>(transaction: NativeTransaction, work: () => T): T {
  // A loop that starts each transaction from within the previous one must not keep them all.
  const outer = (enclosing.getStore() ?? []).filter((each) => each.index === null);
  return enclosing.run([...outer, transaction], work);
}

/** Throws `CONFIG_DEADLOCK` if an enclosing transaction has the write lock of `database`. */
export function checkWrite(database: NativeNode): void {
  for (const transaction of enclosing.getStore() ?? []) {
    unwrap(database.checkWriteWithin(transaction));
  }
}
