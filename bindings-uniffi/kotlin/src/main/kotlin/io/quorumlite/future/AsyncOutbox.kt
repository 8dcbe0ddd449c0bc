package io.quorumlite.future

import io.quorumlite.Outbox
import io.quorumlite.OutboxWrite
import io.quorumlite.Statement
import java.time.Duration
import java.util.concurrent.CompletableFuture
import kotlinx.coroutines.CoroutineScope

/** The Java API of [Outbox]: see [AsyncNode.outbox]. Await each addition before the next to keep their order. */
public class AsyncOutbox internal constructor(private val outbox: Outbox, private val calls: CoroutineScope) {
    /** Adds a write, and returns its ID once it is on this node's disk. Needs no network. */
    public fun add(sql: String, vararg params: Any?): CompletableFuture<Long> = add(Statement(sql, params.asList()))

    /** Adds a write; a [Statement] may have named parameters too. */
    public fun add(statement: Statement): CompletableFuture<Long> = addBatch(listOf(statement))

    /** Adds several statements as one atomic write. */
    public fun addBatch(statements: List<Statement>): CompletableFuture<Long> = calls.promise { outbox.addBatch(statements) }

    /** The writes without a known outcome, oldest first. */
    public fun pending(): CompletableFuture<List<OutboxWrite>> = calls.promise { outbox.pending() }

    /** The rejected writes, oldest first. They stay on disk until they are dismissed. */
    public fun rejected(): CompletableFuture<List<OutboxWrite>> = calls.promise { outbox.rejected() }

    /** Deletes the rejected write [id], if it exists. */
    public fun dismiss(id: Long): CompletableFuture<Void?> = calls.completion { outbox.dismiss(id) }

    /** Waits until the writes added so far are applied or rejected: see [Outbox.flush]. */
    @JvmOverloads
    public fun flush(timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { outbox.flush(timeout.toKotlin()) }
}
