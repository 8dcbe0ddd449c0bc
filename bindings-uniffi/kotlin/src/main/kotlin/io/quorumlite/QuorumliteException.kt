package io.quorumlite

import kotlinx.coroutines.CopyableThrowable
import kotlinx.coroutines.ExperimentalCoroutinesApi

/**
 * An error from a node; the subclass indicates how to handle it. Invalid arguments throw
 * [IllegalArgumentException] instead.
 *
 * @property code a stable code from docs/reference/errors.md, such as `NO_LEADER`.
 * @property retryable whether the same call can safely be repeated, and may then succeed.
 * @property maybeApplied whether the failed write, or a part of it, was or may still be applied.
 * @property leader the leader's node ID, if known.
 * @property sqliteCode SQLite's extended result code, for SQLite errors.
 */
@OptIn(ExperimentalCoroutinesApi::class)
public sealed class QuorumliteException(
    message: String,
    public val code: String,
    public val retryable: Boolean,
    public val maybeApplied: Boolean,
    public val leader: String?,
    public val sqliteCode: Int?,
) : RuntimeException(message), CopyableThrowable<QuorumliteException> {
    /** The error kind, the same in every language: the class name. */
    public val kind: String get() = javaClass.simpleName

    override fun toString(): String = "QuorumliteException.$kind ($code): $message"

    /** For coroutines in debug mode, which add the caller's frames to the stack trace. */
    override fun createCopy(): QuorumliteException {
        val make: (String, String, Boolean, Boolean, String?, Int?) -> QuorumliteException =
            when (this) {
                is Sql -> ::Sql
                is Constraint -> ::Constraint
                is Conflict -> ::Conflict
                is AlreadyCommitted -> ::AlreadyCommitted
                is Unavailable -> ::Unavailable
                is Timeout -> ::Timeout
                is Busy -> ::Busy
                is Config -> ::Config
                is Corruption -> ::Corruption
                is Closed -> ::Closed
                is Forbidden -> ::Forbidden
                is Internal -> ::Internal
            }
        val copy = make(message.orEmpty(), code, retryable, maybeApplied, leader, sqliteCode)
        copy.initCause(this)
        return copy
    }

    /** The statement is invalid or failed at run time: fix the statement. */
    public class Sql internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** A UNIQUE, NOT NULL, CHECK, FOREIGN KEY or similar constraint refused the write. */
    public class Constraint internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** A concurrent write conflicted: retry the transaction. */
    public class Conflict internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** An earlier attempt with the same idempotency key has committed: treat the call as done. */
    public class AlreadyCommitted internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** There is no leader or no quorum now, or this node has stopped: retry later. */
    public class Unavailable internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** The deadline passed. [maybeApplied] says whether the write may still be applied. */
    public class Timeout internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** A limit was reached: back off, or send less at once. */
    public class Busy internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** An option or parameter is invalid, or the API was misused. */
    public class Config internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** Data on disk is damaged: restore this node from the others. */
    public class Corruption internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** The node was closed. */
    public class Closed internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** The statement is not allowed here, or the peer is not authorized. */
    public class Forbidden internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)

    /** A bug in Quorumlite; please report it. */
    public class Internal internal constructor(m: String, c: String, r: Boolean, a: Boolean, l: String?, s: Int?) :
        QuorumliteException(m, c, r, a, l, s)
}
