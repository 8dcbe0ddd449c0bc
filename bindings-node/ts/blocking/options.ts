/** The options that the synchronous drivers add to those of the libraries that they replace. */

import type { Consistency, NodeOptions, TransactionMode } from "../types.js";

/** The options of a blocking connection. */
export interface ConnectionOptions {
  /** The options of `open`, such as those for joining a cluster. */
  node?: NodeOptions | undefined;
  /** How fresh reads are; by default the level that was passed to the node, or else `"acknowledged"` (`"session"` on a dial-out replica). */
  consistency?: Consistency | undefined;
  /** The mode of a plain BEGIN: `"immediate"` for a writable connection in a cluster, and otherwise `"deferred"`. */
  transactionMode?: TransactionMode | undefined;
  /** Milliseconds without a statement before a transaction can lose its snapshot or the write lock; 60,000 by default. */
  idleTimeoutMs?: number | undefined;
}
