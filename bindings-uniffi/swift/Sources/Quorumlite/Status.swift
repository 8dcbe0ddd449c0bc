internal import QuorumliteFFI

/// One member of the cluster.
public struct Member: Sendable, Hashable {
    public let nodeId: String
    /// Its address; empty for a standalone node.
    public let address: String
    public let role: Role
    /// Whether it answers; nil where it was not asked.
    public let reachable: Bool?
    /// The index that it has applied, where known.
    public let appliedIndex: UInt64?
    /// How many entries of the leader's log it lacks; only the leader knows.
    public let lag: UInt64?
    /// How long it took to answer, in microseconds.
    public let roundTripUs: UInt64?
    /// How far its clock is ahead of this node's, in microseconds (negative: behind).
    public let clockOffsetUs: Int64?
    /// The version of the library that it runs, where known.
    public let version: String?
    /// The copy of the database that this node sends it; nil where it sends none.
    public let snapshot: SnapshotProgress?
}

/// What a node knows about itself and its cluster at one moment.
public struct Status: Sendable, Hashable {
    public let nodeId: String
    /// The cluster's id, 32 hexadecimal digits.
    public let clusterId: String
    public let role: Role
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    public let state: String
    /// The node that leads, as far as this node knows.
    public let leaderId: String?
    /// The current Raft term.
    public let term: UInt64
    /// Why writes, and reads that need the leader, fail here now, and what to do about it.
    public let notServing: String?
    /// The index of the last entry in this node's log.
    public let lastLogIndex: UInt64
    /// The index up to which this node knows entries to be committed.
    public let commitIndex: UInt64
    /// The index up to which entries are applied to this node's database.
    public let appliedIndex: UInt64
    /// The index up to which the database survives a power cut without the log.
    public let durableIndex: UInt64
    /// The last index that was purged from the log.
    public let purgedIndex: UInt64
    /// Bytes of log on disk.
    public let logBytes: UInt64
    /// Writes that wait until the leader, if this node is it, puts them into the log.
    public let waitingProposals: UInt64
    /// Committed entries that wait until they are applied here.
    public let waitingEntries: UInt64
    /// Reads and streams that this node carries out now.
    public let runningReads: UInt64
    /// Those that wait in line for their turn.
    public let waitingReads: UInt64
    /// The address at which other nodes reach this one; nil for a standalone node.
    public let address: String?
    /// Why the last peer that was turned away was turned away.
    public let lastRefusal: String?
    /// The latest log index at which this replica was found equal to the others; 0 for never.
    public let checkedIndex: UInt64
    /// The first difference between replicas that was found; see `Config.checkInterval`.
    public let divergence: String?
    /// That clocks of members, or the time of the last command and this clock, are far apart.
    public let clockWarning: String?
    /// The log index up to which automatic backups can be restored, as seen while this node led.
    public let backupIndex: UInt64
    /// Why they fail, while this node leads and they do.
    public let backupError: String?
    /// The version of Quorumlite.
    public let version: String
    /// The version of SQLite in it.
    public let sqliteVersion: String
    /// The newest apply level that this version knows: what log entries can mean to it.
    public let applyLevel: UInt32
    /// What log entries mean in the cluster now; it rises once all members know a newer level.
    public let clusterLevel: UInt32
    /// Of all else that decides what a write does: SQLite, functions, limits, the platform; members
    /// replicate only where this is equal.
    public let fingerprint: String
    /// How many voters the cluster keeps by itself, if it does; see `Node.keepVoters`.
    public let voters: UInt32?
    /// Where this node has stopped applying, if it has; see `Node.voidCommand`.
    public let halted: Halted?
    /// The snapshot that this node receives, or the last one; nil since it was opened.
    public let snapshot: SnapshotProgress?
    /// All members, as they were when last asked; `Node.members` asks them now.
    public let members: [Member]
}

/// A command that this node does not apply any more, nor anything after it.
public struct Halted: Sendable, Hashable {
    /// The index of its entry in the log.
    public let index: UInt64
    /// How often it was tried.
    public let attempts: UInt32
    /// What came of it.
    public let reason: String
}

/// How far a copy of the database is on its way.
public struct SnapshotProgress: Sendable, Hashable {
    /// Bytes of the whole database.
    public let totalBytes: UInt64
    /// How many of them are there.
    public let presentBytes: UInt64
    /// What had to be sent for it: less where this node had an old copy, and it is compressed.
    public let receivedBytes: UInt64
}

/// A hash of the logical content, and the applied index that it belongs to.
public struct ContentHash: Sendable, Hashable {
    /// SHA-256, 64 hexadecimal digits.
    public let hash: String
    public let index: UInt64
}

extension Member {
    init(_ m: QuorumliteFFI.Member) {
        self.init(
            nodeId: m.nodeId, address: m.address, role: Role(m.role), reachable: m.reachable,
            appliedIndex: m.appliedIndex, lag: m.lag, roundTripUs: m.roundTripUs,
            clockOffsetUs: m.clockOffsetUs, version: m.version,
            snapshot: m.snapshot.map { SnapshotProgress($0) })
    }
}

extension Status {
    init(_ s: QuorumliteFFI.Status) {
        self.init(
            nodeId: s.nodeId, clusterId: s.clusterId, role: Role(s.role), state: s.state,
            leaderId: s.leaderId, term: s.term, notServing: s.notServing,
            lastLogIndex: s.lastLogIndex,
            commitIndex: s.commitIndex, appliedIndex: s.appliedIndex,
            durableIndex: s.durableIndex, purgedIndex: s.purgedIndex, logBytes: s.logBytes,
            waitingProposals: s.waitingProposals, waitingEntries: s.waitingEntries,
            runningReads: s.runningReads, waitingReads: s.waitingReads,
            address: s.address, lastRefusal: s.lastRefusal, checkedIndex: s.checkedIndex,
            divergence: s.divergence, clockWarning: s.clockWarning,
            backupIndex: s.backupIndex, backupError: s.backupError,
            version: s.version, sqliteVersion: s.sqliteVersion,
            applyLevel: s.applyLevel, clusterLevel: s.clusterLevel, fingerprint: s.fingerprint,
            voters: s.voters,
            halted: s.halted.map { Halted($0) },
            snapshot: s.snapshot.map { SnapshotProgress($0) },
            members: s.members.map { Member($0) })
    }
}

extension Halted {
    init(_ h: QuorumliteFFI.Halted) {
        self.init(index: h.index, attempts: h.attempts, reason: h.reason)
    }
}

extension SnapshotProgress {
    init(_ p: QuorumliteFFI.SnapshotProgress) {
        self.init(
            totalBytes: p.totalBytes, presentBytes: p.presentBytes, receivedBytes: p.receivedBytes)
    }
}

extension ContentHash {
    init(_ h: QuorumliteFFI.ContentHash) { self.init(hash: h.hash, index: h.index) }
}
