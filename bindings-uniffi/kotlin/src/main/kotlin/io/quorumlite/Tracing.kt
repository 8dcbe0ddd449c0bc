package io.quorumlite

import kotlin.time.Duration
import kotlin.time.Duration.Companion.nanoseconds
import kotlin.time.toJavaDuration

/**
 * A finished statement, for [Node.onStatement].
 *
 * @property sql its text, without the values of its parameters. The statements of a batch are joined with `; `.
 * @property database the name of its database.
 * @property duration how long the caller waited. For a stream, this covers only opening it.
 * @property error what the call threw, which may be a cancellation, or null if it succeeded.
 */
public data class StatementEvent(val sql: String, val database: String, val duration: Duration, val error: Throwable?) {
    /** The [duration] for Java, where this is `getDuration`. */
    @get:JvmName("getDuration")
    public val javaDuration: java.time.Duration get() = duration.toJavaDuration()
}

/** Reports the statements of one database to the hook of its node. */
internal class Tracer(val node: Node, val database: String) {
    /** Runs a statement, and reports it when it has ended. Without a hook, [sql] is not called. */
    inline fun <T> trace(sql: () -> String, run: () -> T): T {
        val hook = node.statementHook
        val began = if (hook == null) 0L else System.nanoTime()
        var error: Throwable? = null
        try {
            return run()
        } catch (e: Throwable) {
            error = e
            throw e
        } finally {
            if (hook != null) report(hook, sql(), began, error)
        }
    }

    fun report(hook: (StatementEvent) -> Unit, sql: String, began: Long, error: Throwable?) {
        val event = StatementEvent(sql, database, (System.nanoTime() - began).nanoseconds, error)
        try {
            hook(event)
        } catch (e: Throwable) {
            // A fault in the hook must not make a committed write look like a failed one.
            e.printStackTrace()
        }
    }
}

/** The text of a batch in a [StatementEvent]. */
internal fun sqlOf(batch: List<io.quorumlite.ffi.Statement>): String = batch.joinToString("; ") { it.sql }
