//! [`Marker`]: an object that relates two timelines, or says that one is incomplete. Its name holds
//! all its data, so a partial upload is as good as a complete one.

use std::fmt;

use quorumlite_base::error::Result;

use crate::name::{EXTENSION, is_cluster};
use quorumlite_base::random::random_id;

/// Timelines that descend from one cluster share this many leading bytes of their IDs.
const FAMILY: usize = 8;

/// How a timeline relates to [`Marker::other`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// It was restored or recovered from the other.
    Restore,
    /// Its directory is a copy of the other's.
    Copy,
    /// It was still running after the other was restored, so the other has not replaced it.
    Original,
    /// Its cluster had a write at `index` and `time` while no leader made backups. The other is the
    /// timeline itself.
    Missing,
    /// Not all voters back up to this store, so another one may have later writes. The other is the
    /// timeline itself.
    Unshared,
}

/// Times are microseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    pub timeline: String,
    pub reason: Reason,
    pub other: String,
    /// The last log index that both share.
    pub index: u64,
    /// The timeline supersedes the writes of others up to this time, by their clocks.
    pub supersedes: u64,
    /// When the timeline began, by its own clock.
    pub time: u64,
}

impl Marker {
    /// All members give the marker of one write the same name.
    pub fn missing(timeline: String, index: u64, time: u64) -> Marker {
        let other = timeline.clone();
        Marker { timeline, reason: Reason::Missing, other, index, supersedes: 0, time }
    }

    /// All members give this marker the same name.
    pub fn unshared(timeline: String) -> Marker {
        Marker { reason: Reason::Unshared, ..Marker::missing(timeline, 0, 0) }
    }

    /// Returns `None` for any other object.
    pub fn parse(key: &str) -> Option<Marker> {
        let (timeline, file) = key.split_once('/')?;
        let parts: Vec<_> = file.strip_suffix(EXTENSION)?.split('-').collect();
        let ["timeline", reason, other, index, supersedes, time] = parts[..] else { return None };
        let marker = Marker {
            timeline: timeline.to_owned(),
            reason: Reason::from_name(reason)?,
            other: other.to_owned(),
            index: index.parse().ok()?,
            supersedes: supersedes.parse().ok()?,
            time: time.parse().ok()?,
        };
        (is_cluster(timeline) && is_cluster(other)).then_some(marker)
    }

    /// Its time, but later than all that it supersedes even if the clocks disagree.
    pub(crate) fn order(&self) -> u64 {
        self.time.max(self.supersedes.saturating_add(1))
    }
}

quorumlite_base::enum_names!(Reason {
    Restore = "restore",
    Copy = "copy",
    Original = "original",
    Missing = "missing",
    Unshared = "unshared",
});

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Marker { timeline, reason, other, index, supersedes, time } = self;
        write!(f, "{timeline}/timeline-{reason}-{other}-{index}-{supersedes}-{time}{EXTENSION}")
    }
}

/// A new ID in the family of `parent`.
pub fn related_id(parent: &str) -> Result<[u8; 16]> {
    let parent = u128::from_str_radix(parent, 16).unwrap_or(0).to_be_bytes();
    let mut id = random_id()?;
    id[..FAMILY].copy_from_slice(&parent[..FAMILY]);
    Ok(id)
}

pub(crate) fn are_related(one: &str, other: &str) -> bool {
    one.get(..2 * FAMILY) == other.get(..2 * FAMILY)
}
