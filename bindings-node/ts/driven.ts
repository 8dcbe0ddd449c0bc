/** Transaction support for Kysely, Drizzle and Prisma, none of which retries after a conflict. */

import { QuorumliteError } from "./errors.js";
import type { Node } from "./node.js";
import type { Session } from "./session.js";

/** So long a transaction keeps the next one waiting, at most: it may be waiting for that one. */
const HOLD_MS = 1000;

/** The last one in the line of each node, until it leaves. */
const lines = new WeakMap<Node, Promise<void>>();

/**
 * Waits until the transactions that came before on this node have ended, as with a driver that has one connection; gives
 * what lets the next one in. The core's wait for a turn has a bound, which a burst of them would pass: then all that are left
 * would begin at once, and conflict.
 */
export async function waitInLine(node: Node): Promise<() => void> {
  const before = lines.get(node);
  let leave = () => {};
  lines.set(node, new Promise((resolve) => (leave = resolve)));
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
    message: "it has ended, or an earlier error has rolled the transaction back: begin another one",
    retryable: false,
    leader: null,
    sqliteCode: null,
  });
}

/** For a session that serves one statement: what is meant for its temporary table would reach a replicated one of that name. */
export async function refuseTemporary(session: Session): Promise<void> {
  if (!session.hasTemporary) return;
  await session.close();
  throw new TypeError(
    "the next statement would not find this temporary table or view: make and use it within one transaction",
  );
}
