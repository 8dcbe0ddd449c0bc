package io.quorumlite

import io.quorumlite.ffi.NativeEvents
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow

/**
 * Something that has happened on a node or in its cluster.
 *
 * @property kind `leader_changed`, `member_joined`, `member_removed`, `member_changed`, `peer_unreachable`,
 *   `peer_reachable`, `stopped`, `halted`, `resumed`, `command_voided`, `diverged`, `snapshot_begun`,
 *   `snapshot_installed`, `backup_made`, `backup_failed` or `missed`.
 * @property nodeId the node that it is about.
 * @property term the Raft term in which a node leads.
 * @property index the log index of the command that is halted or was taken back.
 * @property missed how many events were lost, since nobody came for them, where the kind is `missed`.
 * @property message the same in a sentence, for people.
 */
public data class Event(
    val kind: String,
    val nodeId: String?,
    val term: Long?,
    val index: Long?,
    val missed: Long,
    val message: String,
)

/** The events of the stream that [open] begins for each collector. */
internal fun eventFlow(open: () -> NativeEvents): Flow<Event> = flow {
    val events = immediate(open)
    try {
        while (true) {
            val e = outcome({ events.end() }) { events.next() } ?: break
            emit(Event(e.kind, e.nodeId, e.term?.toLong(), e.index?.toLong(), e.missed.toLong(), e.message))
        }
    } finally {
        events.end()
        events.destroy()
    }
}
