/** The public API of `quorumlite`. */

export type { Change, ChangeOf, Commit, FeedOptions, Webhook } from "./changes.js";
export { Database } from "./database.js";
export { toDate } from "./dates.js";
export { check, recoverLostQuorum, signOut } from "./directory.js";
export { EventStream } from "./events.js";
export type { Feed } from "./feed.js";
export { Lock, type LockOptions } from "./lock.js";
export { startLogging } from "./logging.js";
export type {
  CreateDatabaseOptions,
  MigrateDatabasesOptions,
  MigrateOptions,
  Migration,
  MigrationReport,
  Migrations,
} from "./migration.js";
export { Node, open } from "./node.js";
export type { Outbox, OutboxRow, OutboxWrite } from "./outbox.js";
export { Session } from "./session.js";
export { sql } from "./sql.js";
export { QueuedWrite } from "./queue.js";
export { RowStream } from "./stream.js";
export type { NextOptions, Subscription, SubscriptionOptions } from "./subscription.js";
export { Transaction } from "./transaction.js";
export type { Watch } from "./watch.js";
export { real } from "./arguments.js";
export { AbortError, type ErrorKind, QuorumliteError } from "./errors.js";
export { ErrorCode } from "./generated/error-code.js";
export type * from "./types.js";
