/** Tracks the transactions that enclose a call, so that a write does not wait for one of them. */

import { AsyncLocalStorage } from "node:async_hooks";
import type { NativeNode, NativeSession, NativeStatements } from "./native.js";
import { unwrap } from "./outcome.js";

/** Throws `CONFIG_DEADLOCK` if one transaction has the write lock of `database`. */
type Check = (database: NativeNode) => void;

/** `check` is removed when the function ends, because work that it has started may outlive it. */
const enclosing = new AsyncLocalStorage<readonly { check: Check | undefined }[]>();

/** Runs `work`, the function of `transaction`. */
export function within<T>(transaction: NativeStatements, work: () => T): Promise<Awaited<T>> {
  return run((database) => unwrap(database.checkWriteWithin(transaction)), work);
}

/** Runs `work`, the function of the transaction that is open in `session`. */
export function withinSession<T>(session: NativeSession, work: () => T): Promise<Awaited<T>> {
  return run((database) => unwrap(database.checkWriteWithinSession(session)), work);
}

async function run<T>(check: Check, work: () => T): Promise<Awaited<T>> {
  // A loop that starts each transaction from within the previous one must not keep them all.
  const outer = (enclosing.getStore() ?? []).filter((each) => each.check !== undefined);
  const own: { check: Check | undefined } = { check };
  try {
    return await enclosing.run([...outer, own], work);
  } finally {
    own.check = undefined;
  }
}

/** Throws `CONFIG_DEADLOCK` if an enclosing transaction has the write lock of `database`. */
export function checkWrite(database: NativeNode): void {
  const all = enclosing.getStore();
  if (all !== undefined) for (const { check } of all) check?.(database);
}

/** The same for a statement of a `session` of `database`, unless that needs no lock. */
export function checkStatement(database: NativeNode, session: NativeSession, sql: string): void {
  if (enclosing.getStore() !== undefined && session.wouldLock(sql)) checkWrite(database);
}
