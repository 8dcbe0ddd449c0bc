//! [`InjectedBug`]: bugs that can be switched on, to show that the simulation finds them.

#![cfg_attr(not(feature = "simulation"), allow(dead_code))]

use std::sync::atomic::{AtomicU8, Ordering};

/// Whether this build supports simulation.
pub const IS_SUPPORTED: bool = cfg!(all(feature = "simulation", debug_assertions));

const NONE: u8 = u8::MAX;

static ACTIVE: AtomicU8 = AtomicU8::new(NONE);

macro_rules! bugs {
    ($(#[doc = $what:literal] $name:ident,)*) => {
        /// A deliberate bug. Each is one `if` next to the correct code, and is constant `false` in
        /// production builds. `make sim-bugs` prints how many seeds it takes to find each.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum InjectedBug {
            $(#[doc = $what] $name,)*
        }

        impl InjectedBug {
            /// All bugs, with their descriptions.
            pub const ALL: &[(InjectedBug, &str)] = &[$((InjectedBug::$name, $what.trim_ascii()),)*];
        }
    };
}

bugs! {
    /// The log is not synced.
    SkipLogSync,
    /// The log's directory is not synced.
    SkipDirectorySync,
    /// A failed log sync is treated as successful.
    IgnoreFailedSync,
    /// Entries are acknowledged while they are being synced.
    AcknowledgeBeforeSync,
    /// Votes are not stored.
    ForgetVote,
    /// The leader counts sent entries as acknowledged and responds without a quorum.
    AnswerBeforeQuorum,
    /// A follower treats every received entry as committed.
    ApplyBeforeCommit,
    /// There is no pre-vote.
    SkipPreVote,
    /// Responses time out when the next heartbeat is due.
    ImpatientHeartbeats,
    /// A linearizable read is answered without the barrier.
    ReadWithoutBarrier,
    /// The leader returns a read index without confirming its leadership.
    ReadIndexWithoutQuorum,
    /// A new leader's read index omits writes that earlier leaders acknowledged.
    ForgetEarlierLeader,
    /// A write is acknowledged before the holders of read leases have applied it.
    IgnoreReadLeases,
    /// The same, only for the repeated result of a request ID or a key.
    RepeatIgnoresReadLeases,
    /// A node reports that a key has committed as soon as it has applied that itself.
    AcknowledgeKeyLocally,
    /// The leader grants a read lease without confirming its leadership.
    ReadLeaseWithoutQuorum,
    /// A read under a lease need not include the index of its grant.
    IgnoreReadLeaseIndex,
    /// A new leader does not wait for the read leases of earlier terms.
    IgnoreEarlierReadLeases,
    /// A read lease runs from the arrival of its grant, not from its request.
    ReadLeaseStartsAtGrant,
    /// A read lease has no margin for clock drift.
    ReadLeaseWithoutMargin,
    /// A read lease does not expire while its machine is suspended.
    ReadLeaseIgnoresSuspension,
    /// A read does not wait for what its session has seen.
    ForgetSession,
    /// There is no deduplication table.
    SkipDeduplication,
    /// The deduplication table is not read again after a restart or a snapshot.
    DeduplicateInMemoryOnly,
    /// A write claims that all earlier writes were answered.
    AcknowledgeOpenWrites,
    /// Idempotency keys are not kept.
    ForgetKeys,
    /// A timed-out write is reported as not applied.
    DenyUnknownEffect,
    /// After a restart the last entry is applied once more.
    ApplyTwiceAfterRestart,
    /// A failed batch is not rolled back.
    KeepHalfBatch,
    /// An optimistic transaction's results are not compared when it runs again.
    SkipDigest,
    /// An application's writer sees pending pages.
    AcknowledgeDirtyRead,
    /// The write lock's lease is kept until its node releases it.
    LeaseNeverExpires,
    /// The leader passes the write lock on without the last holder's commits.
    PassLeaseWithoutCommits,
    /// A node assumes that the commits which came with the write lock survive a change of leader.
    TrustInheritedCommits,
    /// A new leader accepts a node's commits, although it lacks those that the node has inherited.
    AcceptLostBase,
    /// A node keeps the write lock while it catches up, however long that takes.
    CatchUpWithLock,
    /// A node that has delayed others asks for the write lock again at once.
    RetryLockAtOnce,
    /// A leader whose disk hangs keeps leading.
    SlowLeaderKeepsLeading,
    /// A leader does not test its disk while single writes make no progress.
    IgnoreStalledWrites,
    /// A member whose network loses large packets keeps its leases and its leadership.
    IgnoreLostPackets,
    /// A suspended client keeps the write lock.
    SuspendedClientKeepsLock,
    /// A feed omits some commits.
    LoseChange,
    /// A feed records some commits twice.
    RepeatChange,
    /// A replica omits the first chunk of a large commit.
    SkipFirstChunk,
    /// The log is purged without flushing the system database.
    PurgeWithoutBarrier,
    /// The log is never purged.
    NeverPurge,
    /// What was applied is kept in memory.
    LeakEntries,
    /// A snapshot is received into the live file.
    TransferIntoLiveFile,
    /// Every initial peer bootstraps a cluster.
    DoubleBootstrap,
    /// The first peer bootstraps before it has reached all others.
    BootstrapWithoutPeers,
    /// A node that has lost its disk takes part before it is admitted.
    EmptyNodeVotes,
    /// While catching up, such a node campaigns as the former voter with its ID.
    RejoinedNodeCampaigns,
    /// A delayed `prepare` removes a member that has since joined.
    LatePrepare,
    /// A member's new address is ignored.
    IgnoreNewAddress,
    /// A node that has failed still answers reads.
    ReadAfterFailure,
    /// A leader of two that removes itself answers linearizable reads as a single node.
    RemovedLeaderReadsAlone,
    /// A session's index omits a write that was committed during its read.
    StaleSessionIndex,
    /// The metrics omit synchronous reads that were refused.
    UncountedRefusal,
    /// A database stays unusable after space is freed.
    NeverResume,
    /// The checksums of the system database are not verified.
    SkipPageChecksum,
    /// A damaged log is treated as a torn one, and the node votes.
    TruncateDamagedLog,
    /// A quarantined replica fetches no pages.
    NeverRepair,
    /// A member sends uncommitted entries to dial-out replicas.
    ServeUncommitted,
    /// The cluster ignores an outbox's last sequence number.
    ForgetOutboxSequence,
    /// A device does not store which of its pending writes the arriving commits include.
    ForgetDecidedWrites,
    /// A device takes a copy of a database without asking which of its pending writes that has.
    SkipOutboxPositions,
    /// An offline write is applied although it changes other rows or values than on its device.
    SkipRowComparison,
    /// An offline addition conflicts with any other change of its column.
    CompareAdditions,
    /// The leader runs the later writes of a request after it has rejected one.
    ContinueAfterRejection,
    /// A device sends the pending writes that depend on a rejected one.
    KeepDependentWrites,
    /// The leader appends pages without checking the version on which they were computed.
    SkipBaseCheck,
    /// The leader appends a commit without checking its request IDs, keys and tokens.
    SkipReceiptCheck,
    /// The leader appends a commit without checking its lock guards.
    SkipGuardCheck,
    /// The leader appends a commit without checking its acknowledgements.
    SkipAcknowledgementCheck,
    /// The leader checks a commit while a change of a lock, token or feed is in flight.
    IgnoreGates,
    /// A write is answered before the commit of its batch.
    AnswerBeforeCommit,
    /// A write that is stuck beyond its deadline keeps the write lock.
    KeepStuckWrite,
    /// A failed commit's version ID is used again.
    ReuseVersion,
    /// Recovery publishes a file whose checksum it has not matched with the log.
    PublishUnverified,
    /// The log is purged before the application's files are synced.
    PurgeUnsyncedPages,
    /// The node does not hold the write lock of a file's WAL.
    AllowPlainWriter,
    /// A member adopts a file that another program has changed.
    AdoptChangedFile,
    /// An early write lock is never taken away.
    KeepEarlyLock,
    /// The write lock is not taken early.
    LockLate,
    /// A transaction moves to the newest version although a page in its cache has changed.
    MoveStaleSnapshot,
    /// A reader sees pending pages.
    ReadPendingPages,
    /// A transaction that changes no page commits without a check of its version.
    SkipEmptyCommitCheck,
    /// A transaction that changes no page returns before its version is acknowledged.
    EmptyCommitIgnoresReadLeases,
}

impl InjectedBug {
    /// Activates `bug`, and no other, on all nodes of this process.
    pub fn choose(bug: Option<InjectedBug>) {
        ACTIVE.store(bug.map_or(NONE, |bug| bug as u8), Ordering::Relaxed);
    }

    #[inline(always)]
    pub fn is_active(self) -> bool {
        (IS_SUPPORTED || cfg!(feature = "testing")) && ACTIVE.load(Ordering::Relaxed) == self as u8
    }
}
