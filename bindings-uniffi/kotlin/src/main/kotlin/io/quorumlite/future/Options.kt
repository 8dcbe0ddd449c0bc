// The named arguments of Kotlin, for Java. None of these changes: each method gives another one.

package io.quorumlite.future

import io.quorumlite.Consistency
import io.quorumlite.TransactionMode
import kotlin.time.Duration
import kotlin.time.toKotlinDuration

/** Of a write: `new WriteOptions().key("order-17")`. Each method gives a changed copy. */
public class WriteOptions private constructor(
    internal val timeout: Duration?,
    internal val key: String?,
) {
    /** All as by default. */
    public constructor() : this(null, null)

    /** The deadline; by default the node's. */
    public fun timeout(timeout: java.time.Duration): WriteOptions = WriteOptions(timeout.toKotlinDuration(), key)

    /** An idempotency key: what was applied with it is not applied again. */
    public fun key(key: String): WriteOptions = WriteOptions(timeout, key)
}

/** Of a read: `new ReadOptions().consistency(Consistency.LINEARIZABLE)`. Each method gives a changed copy. */
public class ReadOptions private constructor(
    internal val consistency: Consistency?,
    internal val maxStaleness: Duration?,
    internal val timeout: Duration?,
) {
    /** All as by default. */
    public constructor() : this(null, null, null)

    /** How fresh what is read must be; by default the node's level. */
    public fun consistency(consistency: Consistency): ReadOptions = ReadOptions(consistency, maxStaleness, timeout)

    /** No answer if the data of this node is older. */
    public fun maxStaleness(maxStaleness: java.time.Duration): ReadOptions =
        ReadOptions(consistency, maxStaleness.toKotlinDuration(), timeout)

    /** The deadline; by default the node's. */
    public fun timeout(timeout: java.time.Duration): ReadOptions =
        ReadOptions(consistency, maxStaleness, timeout.toKotlinDuration())
}

/** Of a transaction, as in [io.quorumlite.Node.transaction]. Each method gives a changed copy. */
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
    /** All as by default. */
    public constructor() : this(10, false, null, TransactionMode.OPTIMISTIC, null, null, null, null)

    /** How often it runs again after conflicts, at most; 10 by default. */
    public fun retries(retries: Int): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** It only reads, all of one state of the database. */
    public fun readOnly(readOnly: Boolean): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** How fresh what is read must be; by default the node's level. */
    public fun consistency(consistency: Consistency): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** What is done about others who write at the same time. */
    public fun mode(mode: TransactionMode): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)

    /** The deadline of each call. */
    public fun timeout(timeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout.toKotlinDuration(), idleTimeout, totalTimeout, key)

    /** After so long a time without a statement its state is given up; 5 seconds by default. */
    public fun idleTimeout(idleTimeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout.toKotlinDuration(), totalTimeout, key)

    /** The same after so long a time in all; 60 seconds by default. */
    public fun totalTimeout(totalTimeout: java.time.Duration): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout.toKotlinDuration(), key)

    /** An idempotency key: what was applied with it is not applied again. */
    public fun key(key: String): TransactionOptions =
        TransactionOptions(retries, readOnly, consistency, mode, timeout, idleTimeout, totalTimeout, key)
}
