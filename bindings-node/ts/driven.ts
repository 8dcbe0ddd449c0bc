/** Transaction support for Kysely, Drizzle and Prisma, none of which retries after a conflict. */

import { QuorumliteError } from "./errors.js";
import { type Node, nativeOf } from "./node.js";
import type { Session } from "./session.js";
import { isClustered, withSqliteDefaults } from "./session-options.js";
import type { SessionOptions } from "./types.js";

/** A day, the longest duration that an option accepts. */
const STANDALONE_BUSY_TIMEOUT_MS = 86_400_000;
/** In a cluster the wait is shorter, because it can depend on nodes that are unreachable. */
const CLUSTER_BUSY_TIMEOUT_MS = 60_000;

/**
 * Adds the defaults of the asynchronous drivers. On SQLite these libraries queue transactions for
 * one connection, so a burst neither conflicts nor times out. Here they queue for the write lock.
 */
export function driverOptions(node: Node, options: SessionOptions = {}): SessionOptions {
  const native = nativeOf(node);
  return withSqliteDefaults(native, {
    ...options,
    transactionMode: options.transactionMode ?? "immediate",
    busyTimeoutMs:
      options.busyTimeoutMs ??
      (isClustered(native) ? CLUSTER_BUSY_TIMEOUT_MS : STANDALONE_BUSY_TIMEOUT_MS),
  });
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
