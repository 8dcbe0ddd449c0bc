// Immutable option classes: Java's substitute for Kotlin's named arguments.

package io.quorumlite.future

import io.quorumlite.Consistency
import io.quorumlite.TransactionMode
import io.quorumlite.Webhook
import kotlin.time.Duration
import kotlin.time.toKotlinDuration

/** Write options: `new WriteOptions().key("order-17")`. Each method returns a modified copy. */
public class WriteOptions private constructor(
    internal val timeout: Duration?,
    internal val key: String?,
) {
    /** The default options. */
    public constructor() : this(null, null)

    /** The deadline; by default the node's. */
    public fun timeout(timeout: java.time.Duration): WriteOptions = WriteOptions(timeout.toKotlinDuration(), key)

    /** An idempotency key: a write with this key is applied at most once. */
    public fun key(key: String): WriteOptions = WriteOptions(timeout, key)
}

/** Read options: `new ReadOptions().timeout(timeout)`. Each method returns a modified copy. */
public class ReadOptions private constructor(
    internal val consistency: Consistency?,
    internal val maxStaleness: Duration?,
    internal val timeout: Duration?,
) {
    /** The default options. */
    public constructor() : this(null, null, null)

    /** The read consistency level; by default the node's. */
    public fun consistency(consistency: Consistency): ReadOptions = ReadOptions(consistency, maxStaleness, timeout)

    /** The read fails if this node's data is older than this. */
    public fun maxStaleness(maxStaleness: java.time.Duration): ReadOptions =
        ReadOptions(consistency, maxStaleness.toKotlinDuration(), timeout)

    /** The deadline; by default the node's. */
    public fun timeout(timeout: java.time.Duration): ReadOptions =
        ReadOptions(consistency, maxStaleness, timeout.toKotlinDuration())
}

/** Options for [io.quorumlite.Node.createFeed]. Each method returns a modified copy. */
public class FeedOptions private constructor(
    internal val tables: List<String>?,
    internal val snapshot: Boolean,
    internal val maxBytes: Long?,
    internal val webhook: Webhook?,
) {
    /** The default options. */
    public constructor() : this(null, false, null, null)

    /** The tables to report; by default all, including future ones. */
    public fun tables(tables: List<String>): FeedOptions = FeedOptions(tables.toList(), snapshot, maxBytes, webhook)

    /** Starts the feed with the existing schema and rows. */
    public fun snapshot(snapshot: Boolean): FeedOptions = FeedOptions(tables, snapshot, maxBytes, webhook)

    /** The limit on unacknowledged changes; 1 GiB by default. A feed that exceeds it is lost. */
    public fun maxBytes(maxBytes: Long): FeedOptions = FeedOptions(tables, snapshot, maxBytes, webhook)

    /** Where the cluster sends the changes. */
    public fun webhook(webhook: Webhook): FeedOptions = FeedOptions(tables, snapshot, maxBytes, webhook)
}

/** Options for [io.quorumlite.Node.transaction]. Each method returns a modified copy. */
public class TransactionOptions private constructor(
    internal val retries: Int,
    internal val readOnly: Boolean,
    internal val consistency: Consistency?,
    internal val mode: TransactionMode,
    internal val timeout: Duration?,
    internal val idleTimeout: Duration?,
    internal val totalTimeout: Duration?,
    internal val key: String?,
) {
    /** The default options. */
    public constructor() : this(10, false, null, TransactionMode.OPTIMISTIC, null, null, null, null)

    /** The maximum number of retries after conflicts; 10 by default. */
    public fun retries(retries: Int): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** Allows only reads, all from one snapshot. */
    public fun readOnly(readOnly: Boolean): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** The read consistency level; by default the node's. */
    public fun consistency(consistency: Consistency): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** How concurrent writes are handled. */
    public fun mode(mode: TransactionMode): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** The deadline of each call. */
    public fun timeout(timeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout.toKotlinDuration(), idleTimeout, totalTimeout, key)

    /** How long an idle transaction keeps its snapshot; 5 seconds by default. */
    public fun idleTimeout(idleTimeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout.toKotlinDuration(), totalTimeout, key)

    /** How long a transaction keeps its snapshot in total; 60 seconds by default. */
    public fun totalTimeout(totalTimeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout.toKotlinDuration(), key)

    /** An idempotency key: a write with this key is applied at most once. */
    public fun key(key: String): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)
}
