//! [`InjectedBug`]: bugs that can be switched on, to show that the simulation finds them.

#![cfg_attr(not(feature = "simulation"), allow(dead_code))]

use std::sync::atomic::{AtomicU8, Ordering};

/// Whether this build can be simulated.
pub const IS_POSSIBLE: bool = cfg!(all(feature = "simulation", debug_assertions));

const NONE: u8 = u8::MAX;

static ACTIVE: AtomicU8 = AtomicU8::new(NONE);

macro_rules! bugs {
    ($(#[doc = $what:literal] $name:ident,)*) => {
        /// Something that a node could do wrong. Each is one `if` where the right thing is done, and a constant `false`
        /// in any build that cannot be simulated. `docs/testing.md` says how many seeds it takes to find them.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum InjectedBug {
            $(#[doc = $what] $name,)*
        }

        impl InjectedBug {
            /// Each of them, with what it is.
            pub const ALL: &[(InjectedBug, &str)] = &[$((InjectedBug::$name, $what.trim_ascii()),)*];
        }
    };
}

bugs! {
    /// The log is not synced.
    SkipLogSync,
    /// The names of new segments of the log are not synced.
    SkipDirectorySync,
    /// A sync of the log that fails is taken for done.
    IgnoreFailedSync,
    /// Entries are acknowledged while they are being synced.
    AcknowledgeBeforeSync,
    /// Votes are not stored.
    ForgetVote,
    /// The leader counts what it has sent as acknowledged, and so answers before the quorum.
    AnswerBeforeQuorum,
    /// A follower takes all that it is sent for committed.
    ApplyBeforeCommit,
    /// There is no pre-vote.
    SkipPreVote,
    /// A leader that is restarted goes on in its term.
    KeepLeadingAfterRestart,
    /// Answers are waited for only until the next heartbeat is due.
    ImpatientHeartbeats,
    /// A follower does not notice that its leader is silent.
    SleepThroughSilence,
    /// A linearizable read is answered without the barrier.
    ReadWithoutBarrier,
    /// The leader names the read index without asking whether it still leads.
    ReadIndexWithoutQuorum,
    /// A read that ran beside its barrier counts, though the node was behind.
    KeepEarlyRead,
    /// A read does not wait for what its session has seen.
    ForgetSession,
    /// There is no deduplication table.
    SkipDeduplication,
    /// The deduplication table is not read again after a restart or a snapshot.
    DeduplicateInMemoryOnly,
    /// A write says that all before it were answered.
    AcknowledgeOpenWrites,
    /// Idempotency keys are not kept.
    ForgetKeys,
    /// A write that timed out is said not to be applied.
    DenyUnknownEffect,
    /// After a restart the last entry is applied once more.
    ApplyTwiceAfterRestart,
    /// A batch that fails keeps what it had done until then.
    KeepHalfBatch,
    /// What a transaction saw speculatively is not compared.
    SkipDigest,
    /// Long reads of a transaction are left out of its commit, though their tables were written.
    SkipReadSetCheck,
    /// Each node applies with its own clock.
    OwnClock,
    /// Each node applies with its own random numbers.
    OwnRandomness,
    /// The log is purged without making the database durable.
    PurgeWithoutBarrier,
    /// The log is never purged.
    NeverPurge,
    /// What was applied is kept in memory.
    LeakEntries,
    /// A snapshot is received into the live file.
    TransferIntoLiveFile,
    /// A database that is too busy for a snapshot ends Raft.
    BusyKillsStateMachine,
    /// Each of the peers begins a cluster.
    DoubleBootstrap,
    /// The first of the peers begins a cluster without having met all others.
    BootstrapWithoutPeers,
    /// A node that has lost its disk takes part before it is admitted.
    EmptyNodeVotes,
    /// While it catches up, such a node takes itself for the voter whose name it has.
    RejoinedNodeCampaigns,
    /// A `prepare` that comes late removes the member that has joined since.
    LatePrepare,
    /// A member is not believed where it is.
    IgnoreNewAddress,
}

impl InjectedBug {
    /// Activates `bug`, and no other, on all nodes of this process.
    pub fn choose(bug: Option<InjectedBug>) {
        ACTIVE.store(bug.map_or(NONE, |bug| bug as u8), Ordering::Relaxed);
    }

    #[inline(always)]
    pub fn is_active(self) -> bool {
        (IS_POSSIBLE || cfg!(feature = "testing")) && ACTIVE.load(Ordering::Relaxed) == self as u8
    }
}
