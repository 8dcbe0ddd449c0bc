// Immutable option classes: Java's substitute for Kotlin's named arguments.

package io.quorumlite.future

import io.quorumlite.BackupFormat
import io.quorumlite.BackupProgress
import io.quorumlite.Consistency
import io.quorumlite.TransactionMode
import io.quorumlite.Webhook
import java.util.function.Consumer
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

/** Options for [io.quorumlite.Node.session]. Each method returns a modified copy. */
public class SessionOptions private constructor(
    internal val consistency: Consistency?,
    internal val timeout: Duration?,
    internal val idleTimeout: Duration?,
    internal val totalTimeout: Duration?,
    internal val after: Long,
    internal val transactionMode: TransactionMode,
) {
    /** The default options. */
    public constructor() : this(null, null, null, null, 0, TransactionMode.DEFERRED)

    /** The read consistency level; by default the node's. */
    public fun consistency(consistency: Consistency): SessionOptions =
        SessionOptions(consistency, timeout, idleTimeout, totalTimeout, after, transactionMode)

    /** The deadline of each call. */
    public fun timeout(timeout: java.time.Duration): SessionOptions =
        SessionOptions(consistency, timeout.toKotlinDuration(), idleTimeout, totalTimeout, after, transactionMode)

    /** How long a transaction may be idle. */
    public fun idleTimeout(idleTimeout: java.time.Duration): SessionOptions =
        SessionOptions(consistency, timeout, idleTimeout.toKotlinDuration(), totalTimeout, after, transactionMode)

    /** How long a transaction may last in total. */
    public fun totalTimeout(totalTimeout: java.time.Duration): SessionOptions =
        SessionOptions(consistency, timeout, idleTimeout, totalTimeout.toKotlinDuration(), after, transactionMode)

    /** Reads see at least this log index: see [AsyncSession.index]. */
    public fun after(after: Long): SessionOptions =
        SessionOptions(consistency, timeout, idleTimeout, totalTimeout, after, transactionMode)

    /** The meaning of a plain BEGIN; deferred by default. */
    public fun transactionMode(transactionMode: TransactionMode): SessionOptions =
        SessionOptions(consistency, timeout, idleTimeout, totalTimeout, after, transactionMode)
}

/** Options for [io.quorumlite.Node.lock]. Each method returns a modified copy. */
public class LockOptions private constructor(
    internal val ttl: Duration?,
    internal val timeout: Duration?,
) {
    /** The default options. */
    public constructor() : this(null, null)

    /** How long the lock outlives a holder that has stopped renewing it. */
    public fun ttl(ttl: java.time.Duration): LockOptions = LockOptions(ttl.toKotlinDuration(), timeout)

    /** The deadline for acquiring the lock. */
    public fun timeout(timeout: java.time.Duration): LockOptions = LockOptions(ttl, timeout.toKotlinDuration())
}

/** Options for [io.quorumlite.Node.backup]. Each method returns a modified copy. */
public class BackupOptions private constructor(
    internal val format: BackupFormat,
    internal val overwrite: Boolean,
    internal val vacuum: Boolean,
    internal val compress: Boolean,
    internal val after: Long,
    internal val progress: Consumer<BackupProgress>,
) {
    /** The default options. */
    public constructor() : this(BackupFormat.SQLITE, false, false, false, 0, Consumer {})

    /** An SQLite file, which is the default, or SQL text. */
    public fun format(format: BackupFormat): BackupOptions = BackupOptions(format, overwrite, vacuum, compress, after, progress)

    /** Replaces an existing file. */
    public fun overwrite(overwrite: Boolean): BackupOptions =
        BackupOptions(format, overwrite, vacuum, compress, after, progress)

    /** Removes free pages from the copy. */
    public fun vacuum(vacuum: Boolean): BackupOptions = BackupOptions(format, overwrite, vacuum, compress, after, progress)

    /** Compresses with gzip. */
    public fun compress(compress: Boolean): BackupOptions = BackupOptions(format, overwrite, vacuum, compress, after, progress)

    /** The backup includes at least this log index. */
    public fun after(after: Long): BackupOptions = BackupOptions(format, overwrite, vacuum, compress, after, progress)

    /** Receives progress reports. It must not block. */
    public fun progress(progress: Consumer<BackupProgress>): BackupOptions =
        BackupOptions(format, overwrite, vacuum, compress, after, progress)
}
