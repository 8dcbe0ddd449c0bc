//! [`Entry`]: a committed log entry, as the state machine sees it.

use bytes::Bytes;

use crate::apply::command::Command;
use crate::apply::load_step::LoadStep;
use crate::state::meta::Position;

/// A committed entry of the log.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Where it stands in the log.
    pub position: Position,
    /// What it carries.
    pub kind: EntryKind,
}

/// What an [`Entry`] carries.
#[derive(Debug, Clone)]
pub enum EntryKind {
    /// Nothing: a new leader's first entry.
    Blank,
    /// A membership, opaque here.
    Membership(Bytes),
    /// Commands, applied in order.
    Commands {
        /// The leader's clock when it proposed, in microseconds since 1970 (UTC).
        timestamp_us: i64,
        /// The commands.
        commands: Vec<Command>,
    },
    /// The commands of the entry with this index, which stands before it, were taken back: nobody
    /// has applied them. With 0 it was decided to take nothing back.
    Void(u64),
    /// The time of the commands after it begins here, whatever it was before.
    ResetClock(i64),
    /// What the entries after it mean; see [`Levels`].
    Level(u32),
    /// The content is replaced by that of a file, or comes nearer to it.
    Load(LoadStep),
}

impl Entry {
    pub(crate) fn commands(&self) -> &[Command] {
        match &self.kind {
            EntryKind::Commands { commands, .. } => commands,
            EntryKind::Blank
            | EntryKind::Membership(_)
            | EntryKind::Void(_)
            | EntryKind::ResetClock(_)
            | EntryKind::Level(_)
            | EntryKind::Load(_) => &[],
        }
    }
}
