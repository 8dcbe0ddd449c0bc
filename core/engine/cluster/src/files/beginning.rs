//! [`Beginning`]: whether this node was standalone when it started. Peers may join before it has
//! looked at its files, and that must not decide what becomes of a changed one.

use crate::config::Config;
use crate::replica::Replica;

#[derive(Clone, Copy)]
pub(super) struct Beginning {
    was_alone: bool,
    expects_peers: bool,
    /// The log still began with its first entry, so a peer can rebuild every database from it.
    had_whole_log: bool,
}

impl Beginning {
    pub(super) fn of(replica: &Replica, config: &Config) -> Beginning {
        Beginning {
            was_alone: replica.has_only_copy() && replica.consensus.membership.members().len() == 1,
            expects_peers: config.initial_members() > 1,
            had_whole_log: replica.consensus.status().purged_index == 0,
        }
    }

    pub(super) fn was_alone(self) -> bool {
        self.was_alone
    }

    /// Whether a standalone node starts as the first member of a cluster.
    pub(super) fn is_joined_by_peers(self) -> bool {
        self.was_alone && self.expects_peers
    }

    /// Whether what has happened to the files before the start counts, as on a standalone node. If
    /// peers can rebuild the earlier version, the user chooses instead.
    pub(super) fn accepts_changes(self) -> bool {
        self.was_alone && !(self.expects_peers && self.had_whole_log)
    }
}
