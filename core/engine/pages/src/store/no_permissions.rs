//! Replaces `permissions.rs` on Windows, whose files have no modes.

use std::sync::Arc;

use crate::places::Places;
use crate::proto::Permission;

/// Does nothing.
pub struct PermissionKeeper;

/// Looks up what the log has for an entry.
pub type Recorded<'a> = &'a dyn Fn(&str) -> Option<Permission>;

#[allow(missing_docs, reason = "see `permissions.rs`")]
impl PermissionKeeper {
    pub(super) fn new(_: &Arc<Places>) -> PermissionKeeper {
        PermissionKeeper
    }

    pub fn describe_new(&self, _: &str, _: Recorded<'_>) -> Vec<Permission> {
        Vec::new()
    }

    pub fn compare(&self, _: &str, _: bool, _: Recorded<'_>) -> Vec<Permission> {
        Vec::new()
    }

    pub fn note_committed(&self, _: Vec<Permission>) {}

    pub fn forget_dropped(&self, _: Recorded<'_>) {}

    pub fn save(&self) {}
}
