//! [`Permissions`]: what a user may do, and what a route requires.

/// A set of rqlite's permissions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Permissions(u16);

pub const NONE: Permissions = Permissions(0);
pub const QUERY: Permissions = Permissions(1);
pub const EXECUTE: Permissions = Permissions(1 << 1);
pub const STATUS: Permissions = Permissions(1 << 2);
pub const READY: Permissions = Permissions(1 << 3);
pub const UI: Permissions = Permissions(1 << 4);
pub const REMOVE: Permissions = Permissions(1 << 5);
pub const BACKUP: Permissions = Permissions(1 << 6);
pub const LOAD: Permissions = Permissions(1 << 7);
pub const SNAPSHOT: Permissions = Permissions(1 << 8);
pub const LEADER_OPS: Permissions = Permissions(1 << 9);
pub const PROMOTE: Permissions = Permissions(1 << 10);
pub const DEMOTE: Permissions = Permissions(1 << 11);
pub const OPTIMIZE: Permissions = Permissions(1 << 12);
/// More than the union of the others.
pub const ALL: Permissions = Permissions(u16::MAX);

/// The permissions that apply to one database. All others, except [`UI`] and [`READY`], concern the
/// whole node.
pub const ON_DATABASE: Permissions =
    Permissions(QUERY.0 | EXECUTE.0 | BACKUP.0 | LOAD.0 | OPTIMIZE.0);

impl Permissions {
    /// The permission with this name in a users file.
    pub fn named(name: &str) -> Option<Permissions> {
        Some(match name {
            "query" => QUERY,
            "execute" => EXECUTE,
            "status" => STATUS,
            "ready" => READY,
            "ui" => UI,
            "remove" => REMOVE,
            "backup" => BACKUP,
            "load" => LOAD,
            "snapshot" => SNAPSHOT,
            "leader-ops" => LEADER_OPS,
            "promote" => PROMOTE,
            "demote" => DEMOTE,
            "optimize" => OPTIMIZE,
            "all" => ALL,
            // Nodes authenticate with the cluster's secret, not as users.
            "join" | "join-read-only" | "join-read-replica" | "cdc-hwm-update" => NONE,
            _ => return None,
        })
    }

    pub fn and(self, other: Permissions) -> Permissions {
        Permissions(self.0 | other.0)
    }

    pub fn limited_to(self, other: Permissions) -> Permissions {
        Permissions(self.0 & other.0)
    }

    pub fn contains(self, required: Permissions) -> bool {
        self.0 & required.0 == required.0
    }
}
