//! [`Consistency`]: the read consistency levels.

/// How fresh the result of a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Consistency {
    /// Reads the local replica, however old it is.
    None,
    /// Reads the local replica once it has everything that this handle has written or read.
    #[default]
    Session,
    /// Reads on the presumed leader, without confirming its leadership.
    Weak,
    /// Sees every write acknowledged before the read began, and everything that an earlier read
    /// saw on any node. Concurrent reads share one round trip to a quorum.
    Linearizable,
    /// Sees the same as a linearizable read, but goes through the log.
    Strong,
    /// Sees every write acknowledged before the read began, and everything that a session read
    /// sees. Unlike a linearizable read, it does not wait for a write that the leader is still
    /// applying. A member that keeps reading at this level gets a read lease, and then uses no
    /// network.
    Acknowledged,
}

enum_names!(Consistency, ConfigInvalid, "consistency" {
    None = "none",
    Session = "session",
    Weak = "weak",
    Acknowledged = "acknowledged",
    Linearizable = "linearizable",
    Strong = "strong",
});
