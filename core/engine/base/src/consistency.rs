//! [`Consistency`]: the read consistency levels.

/// How fresh the result of a read must be.
///
/// At every level, the query runs on the local replica. As text, rqlite's `weak` and `strong` are
/// accepted for `acknowledged` and `linearizable`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Consistency {
    /// Reads the local replica, however old it is.
    None,
    /// Reads the local replica once it has everything that this handle has written or read.
    #[default]
    Session,
    /// Sees every write acknowledged before the read began, and everything that a session read
    /// sees. Unlike a linearizable read, it does not wait for a write that the leader is still
    /// applying. A member that keeps reading at this level gets a read lease, and then uses no
    /// network.
    Acknowledged,
    /// Sees every write acknowledged before the read began, and everything that an earlier read
    /// saw on any node. Concurrent reads share one round trip to a quorum.
    Linearizable,
}

enum_names!(Consistency, ConfigInvalid, "consistency" {
    None = "none",
    Session = "session",
    Acknowledged = "acknowledged" | "weak",
    Linearizable = "linearizable" | "strong",
});

#[cfg(test)]
mod tests {
    use super::Consistency;

    #[test]
    fn the_names_of_rqlite_are_aliases() {
        for (alias, name) in [("weak", "acknowledged"), ("strong", "linearizable")] {
            assert_eq!(alias.parse::<Consistency>().unwrap().as_str(), name);
        }
    }
}
