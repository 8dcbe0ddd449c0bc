//! [`Entry`]: a committed log entry, as the state machine sees it.

use bytes::Bytes;

use crate::apply::command::Command;
use crate::apply::load_step::LoadStep;
use crate::state::meta::{Engine, Position};

/// A committed entry of the log.
#[derive(Debug, Clone)]
pub struct Entry {
    pub position: Position,
    pub kind: EntryKind,
}

/// The payload of an [`Entry`].
#[derive(Debug, Clone)]
pub enum EntryKind {
    /// A new leader's no-op entry.
    Blank,
    /// A membership, opaque here.
    Membership(Bytes),
    /// Commands, applied in order.
    Commands {
        /// The leader's clock when it proposed, in microseconds since 1970 (UTC).
        timestamp_us: i64,
        commands: Vec<Command>,
    },
    /// Voids the commands of the earlier entry with this index, which no node has applied. 0
    /// records the decision to void nothing.
    Void {
        index: u64,
        /// The reason is a full disk, so the same commands may succeed later.
        lacked_space: bool,
    },
    /// Sets the clock for later commands, even backwards.
    ResetClock(i64),
    /// Raises the feature version for later entries; see `FeatureVersions`.
    FeatureVersion(u32),
    /// Sets the active engine for later entries. It can also raise the feature version, so that no
    /// command of version 8 runs without an active engine.
    Engine { feature_version: u32, engine: Engine },
    /// One step of replacing the database with a file.
    Load(LoadStep),
    /// Sets the state of a database that is replicated as pages, or removes it from the catalog.
    Catalog { name: String, state: Option<Bytes> },
}

impl Entry {
    /// Whether the entry commits a transaction that is known to take more than a few milliseconds.
    pub fn is_long(&self) -> bool {
        const LONG_STEPS: u64 = 1_000_000;
        let mut locked = self.commands().iter().filter_map(|command| command.locked.as_ref());
        locked.any(|locked| locked.used_steps > LONG_STEPS)
    }

    pub(crate) fn commands(&self) -> &[Command] {
        match &self.kind {
            EntryKind::Commands { commands, .. } => commands,
            EntryKind::Blank
            | EntryKind::Membership(_)
            | EntryKind::Void { .. }
            | EntryKind::ResetClock(_)
            | EntryKind::FeatureVersion(_)
            | EntryKind::Engine { .. }
            | EntryKind::Catalog { .. }
            | EntryKind::Load(_) => &[],
        }
    }
}
