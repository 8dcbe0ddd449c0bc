/** Transaction support for Kysely, Drizzle and Prisma, none of which retries after a conflict. */

import { QuorumliteError } from "./errors.js";
import type { Node } from "./node.js";
import type { Session } from "./session.js";

/** The longest a transaction blocks the next one, which it may itself be awaiting. */
const HOLD_MS = 1000;

/** The tail of each node's transaction queue. */
const queues = new WeakMap<Node, Promise<void>>();

/**
 * Waits for this node's earlier transactions, like a single-connection driver, and returns the
 * release function. Otherwise a burst would exceed the core's write reservation timeout, and the
 * remaining transactions would start together and conflict.
 */
export async function acquireTransactionLock(node: Node): Promise<() => void> {
  const before = queues.get(node);
  let leave = () => {};
  queues.set(node, new Promise((resolve) => (leave = resolve)));
  await before;
  const timer = setTimeout(leave, HOLD_MS);
  return () => {
    clearTimeout(timer);
    leave();
  };
}

/** Some errors end the transaction. If the application catches one, later statements must not autocommit. */
export function checkInTransaction(session: Session): void {
  if (session.inTransaction) return;
  throw new QuorumliteError({
    kind: "Config",
    code: "CONFIG_TRANSACTION_OVER",
    message: "the transaction has ended or was rolled back by an error: begin a new one",
    retryable: false,
    leader: null,
    sqliteCode: null,
  });
}

/** For single-statement sessions: later SQL could hit a replicated table of the same name. */
export async function refuseTemporary(session: Session): Promise<void> {
  if (!session.hasTemporary) return;
  await session.close();
  throw new TypeError(
    "the next statement would not find this temporary table or view: create and use it within one transaction",
  );
}
