package io.quorumlite.future

import io.quorumlite.Outbox
import io.quorumlite.OutboxWrite
import io.quorumlite.Statement
import java.time.Duration
import java.util.concurrent.CompletableFuture
import kotlinx.coroutines.CoroutineScope

/** The Java API of [Outbox]: see [AsyncNode.outbox]. Await each addition before the next to keep their order. */
public class AsyncOutbox internal constructor(private val outbox: Outbox, private val calls: CoroutineScope) {
    /**
     * Adds a write, and returns its ID once it is on this node's disk. Needs no network. See [Outbox.add].
     *
     * ```java
     * long id = node.outbox().add("INSERT INTO person(name) VALUES (?)", "ann").join();
     * ```
     */
    public fun add(sql: String, vararg params: Any?): CompletableFuture<Long> = add(Statement(sql, params.asList()))

    /** Adds a write; a [Statement] may have named parameters too. */
    public fun add(statement: Statement): CompletableFuture<Long> = addBatch(listOf(statement))

    /** Adds several statements as one atomic write. See [Outbox.addBatch]. */
    public fun addBatch(statements: List<Statement>): CompletableFuture<Long> = calls.promise { outbox.addBatch(statements) }

    /** The writes without a known outcome, oldest first. See [Outbox.pending]. */
    public fun pending(): CompletableFuture<List<OutboxWrite>> = calls.promise { outbox.pending() }

    /** The rejected writes, oldest first. They stay on disk until they are dismissed. See [Outbox.rejected]. */
    public fun rejected(): CompletableFuture<List<OutboxWrite>> = calls.promise { outbox.rejected() }

    /** Deletes the rejected write [id], if it exists. See [Outbox.dismiss]. */
    public fun dismiss(id: Long): CompletableFuture<Void?> = calls.completion { outbox.dismiss(id) }

    /** Waits until the writes added so far are applied or rejected: see [Outbox.flush]. */
    @JvmOverloads
    public fun flush(timeout: Duration? = null): CompletableFuture<Void?> =
        calls.completion { outbox.flush(timeout.toKotlin()) }
}
