//! [`Role`]: voter or learner.

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Role {
    /// Votes, counts towards the quorum and can become leader.
    #[default]
    Voter,
    /// Keeps a replica, serves reads and forwards writes, but never votes. This suits a phone.
    Learner,
}

enum_names!(Role, ConfigInvalid, "role" { Voter = "voter", Learner = "learner" });
