/** The options of a change feed, and the commits that it delivers. */

import type { Row, SignalOptions } from "./types.js";

/** Options of `createFeed`. */
export interface FeedOptions extends SignalOptions {
  /** The tables to report, which must exist. By default all, including future ones. */
  tables?: readonly string[] | undefined;
  /** Starts the feed with the existing schema and rows. */
  snapshot?: boolean | undefined;
  /** The limit on unacknowledged changes, in bytes; 1 GiB by default. A write that would exceed it fails. */
  maxBytes?: number | undefined;
  /** Where the cluster sends the changes. Such a feed has no other consumer. */
  webhook?: Webhook | undefined;
  /** Names or patterns, such as `users/*`, of the databases to follow instead of `main`, including future ones. */
  databases?: readonly string[] | undefined;
  /** At `maxBytes`, loses the feed and its changes instead of failing writes with `BUSY_FEED_FULL`. */
  lossy?: boolean | undefined;
}

/** An HTTP endpoint that receives the changes of a feed. */
export interface Webhook {
  /** An `http` or `https` URL. */
  url: string | URL;
  /** The name of the signing secret in each node's `credentials` option. */
  credential?: string | undefined;
  /** The format of the request body; `"rqlite"` by default. */
  format?: "rqlite" | "debezium" | undefined;
}

/** The changes of one transaction, or a chunk of about 256 KiB of a larger one. */
export interface Commit<R = Row> {
  /** The position in the feed, for `ack`. Positions increase and are never reused. */
  position: number;
  /** The log index. Several transactions can share one. */
  index: number;
  /** The commit time by the leader's clock. */
  time: Date;
  /** False if more chunks of this transaction follow. */
  last: boolean;
  /** Whether these are the schema and rows that existed when the feed was created. */
  snapshot: boolean;
  /** The net change of each row, in an order in which the changes can be replayed. */
  changes: Change<R>[];
  /** The database that has changed. */
  database: string;
  /** The name of the token that has made all of the changes; null for a member and for a snapshot. */
  writer: string | null;
}

/**
 * A change to a row or to the schema. A `reset` means that rows changed that cannot be reported:
 * read the table again. Checking `op` narrows the types of the other fields.
 */
export type Change<R = Row> =
  | ChangeOf<"insert", null, R, null>
  | ChangeOf<"update", R, R, null>
  | ChangeOf<"delete", R, null, null>
  | ChangeOf<"schema", null, null, string>
  | ChangeOf<"reset", null, null, null>;

/** The fields of a {@link Change}. Their types depend on `op`. */
export interface ChangeOf<Op, Before, After, Text> {
  /** The kind of change. */
  op: Op;
  /** The table or view, spelled as in the schema. */
  table: string;
  /** The old row, without virtual generated columns. Text that is not valid UTF-8 is a BLOB. */
  before: Before;
  /** The new row, in the same form. */
  after: After;
  /** The rowid of `before`; null in a WITHOUT ROWID table. */
  oldRowid: number | bigint | null;
  /** The rowid of `after`; null in a WITHOUT ROWID table. */
  newRowid: number | bigint | null;
  /** Whether an update changed the primary key. A changed rowid is a delete and an insert. */
  keyChanged: boolean;
  /** The statement of a schema change. */
  sql: Text;
}
