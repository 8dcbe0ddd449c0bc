package io.quorumlite

/**
 * One member of the cluster.
 *
 * @property address its address; empty for a standalone node.
 * @property reachable whether it answers; `null` where it was not asked.
 * @property appliedIndex the index that it has applied, where known.
 * @property lag how many entries of the leader's log it lacks; only the leader knows.
 * @property roundTripUs how long it took to answer, in microseconds.
 * @property clockOffsetUs how far its clock is ahead of this node's, in microseconds (negative: behind).
 * @property version the version of the library that it runs, where known.
 * @property snapshot the copy of the database that this node sends it; `null` where it sends none.
 */
public data class Member(
    val nodeId: String,
    val address: String,
    val role: Role,
    val reachable: Boolean?,
    val appliedIndex: Long?,
    val lag: Long?,
    val roundTripUs: Long?,
    val clockOffsetUs: Long?,
    val version: String?,
    val snapshot: SnapshotProgress?,
)

/**
 * What a node knows about itself and its cluster at one moment.
 *
 * @property clusterId the cluster's id, 32 hexadecimal digits.
 * @property state `leader`, `follower`, `candidate`, `learner` or `stopped`.
 * @property leaderId the node that leads, as far as this node knows.
 * @property term the current Raft term.
 * @property notServing why writes, and reads that need the leader, fail here now, and what to do about it.
 * @property lastLogIndex the index of the last entry in this node's log.
 * @property commitIndex the index up to which this node knows entries to be committed.
 * @property appliedIndex the index up to which entries are applied to this node's database.
 * @property durableIndex the index up to which the database survives a power cut without the log.
 * @property purgedIndex the last index that was purged from the log.
 * @property logBytes bytes of log on disk.
 * @property waitingProposals writes that wait until the leader, if this node is it, puts them into the log.
 * @property waitingEntries committed entries that wait until they are applied here.
 * @property runningReads reads and flows that this node carries out now.
 * @property waitingReads those that wait in line for their turn.
 * @property address the address at which other nodes reach this one; `null` where standalone.
 * @property lastRefusal why the last peer that was turned away was turned away.
 * @property checkedIndex the latest log index at which this replica was found equal to the others;
 *   0 for never.
 * @property divergence the first difference between replicas that was found; see
 *   [Config.checkInterval].
 * @property clockWarning that clocks of members, or the time of the last command and this clock, are far
 *   apart.
 * @property backupIndex the log index up to which automatic backups can be restored, as seen while this node led.
 * @property backupError why they fail, while this node leads and they do.
 * @property version the version of Quorumlite.
 * @property sqliteVersion the version of SQLite in it.
 * @property applyLevel the newest apply level that this version knows: what log entries can mean to it.
 * @property clusterLevel what log entries mean in the cluster now; it rises once all members know a newer
 *   level.
 * @property fingerprint of all else that decides what a write does: SQLite, functions, limits, the
 *   platform; members replicate only where this is equal.
 * @property voters how many voters the cluster keeps by itself, if it does; see [Node.keepVoters].
 * @property halted where this node has stopped applying, if it has; see [Node.voidCommand].
 * @property snapshot the snapshot that this node receives, or the last one; `null` where it received none
 *   since it was opened.
 * @property members all members, as they were when last asked; [Node.members] asks them now.
 */
public data class Status(
    val nodeId: String,
    val clusterId: String,
    val role: Role,
    val state: String,
    val leaderId: String?,
    val term: Long,
    val notServing: String?,
    val lastLogIndex: Long,
    val commitIndex: Long,
    val appliedIndex: Long,
    val durableIndex: Long,
    val purgedIndex: Long,
    val logBytes: Long,
    val waitingProposals: Long,
    val waitingEntries: Long,
    val runningReads: Long,
    val waitingReads: Long,
    val address: String?,
    val lastRefusal: String?,
    val checkedIndex: Long,
    val divergence: String?,
    val clockWarning: String?,
    val backupIndex: Long,
    val backupError: String?,
    val version: String,
    val sqliteVersion: String,
    val applyLevel: Int,
    val clusterLevel: Int,
    val fingerprint: String,
    val voters: Int?,
    val halted: Halted?,
    val snapshot: SnapshotProgress?,
    val members: List<Member>,
)

/**
 * A command that this node does not apply any more, nor anything after it.
 *
 * @property index the index of its entry in the log.
 * @property attempts how often it was tried.
 * @property reason what came of it.
 */
public data class Halted(val index: Long, val attempts: Int, val reason: String)

/**
 * How far a copy of the database is on its way.
 *
 * @property totalBytes bytes of the whole database.
 * @property presentBytes how many of them are there.
 * @property receivedBytes what had to be sent for it: less where this node had an old copy, and it is
 *   compressed.
 */
public data class SnapshotProgress(
    val totalBytes: Long,
    val presentBytes: Long,
    val receivedBytes: Long,
)

/**
 * A hash of the logical content: equal on nodes at the same index.
 *
 * @property hash SHA-256, 64 hexadecimal digits.
 * @property index the applied index that the hash belongs to.
 */
public data class ContentHash(val hash: String, val index: Long)
