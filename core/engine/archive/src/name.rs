//! Object names ([`Name`]) and positions in a cluster's history ([`Point`]).
//!
//! A restore returns a state that the cluster had, or an error: objects are chained only if they
//! agree on an index and on the hash of the last write. A leader that cannot find the end of the
//! archive in its log starts a new base.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use sha2::{Digest, Sha256};

use crate::proto::ArchivedEntry;

pub(crate) const EXTENSION: &str = ".qlb";
pub(crate) const SEGMENT_PREFIX: &str = "log-";
/// The key of a base that overwrites its predecessor. Its full name is in its header.
pub(crate) const LATEST: &str = "latest.qlb";

/// A position in a history.
///
/// Index and term do not identify the history: a copied or rolled-back directory reuses them for
/// different writes. But each write has a timestamp and a random ID, so two histories that share
/// a write also share all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Point {
    /// The last entry.
    pub index: u64,
    /// A hash of the last entry that has a time, and of those after it.
    pub mark: u64,
    /// That time, in microseconds since 1970.
    pub time: u64,
}

impl Point {
    /// The point after `entries`. It is independent of `self` if any entry has a timestamp.
    pub fn after(self, entries: &[ArchivedEntry]) -> Point {
        let first = entries.iter().rposition(|entry| entry.time().is_some()).unwrap_or(0);
        entries[first..].iter().fold(self, |before, entry| {
            let time = entry.time();
            let mut hash = Sha256::new();
            let mark = if time.is_some() { 0 } else { before.mark };
            for word in [mark, entry.term, entry.index] {
                hash.update(word.to_le_bytes());
            }
            hash.update(&entry.payload);
            let mark = hash.finalize()[..8].iter().fold(0, |mark, b| mark << 8 | u64::from(*b));
            Point { index: entry.index, mark, time: time.unwrap_or(before.time) }
        })
    }

    fn parse(index: &str, mark: &str, time: &str) -> Option<Point> {
        let mark = u64::from_str_radix(mark, 16).ok()?;
        Some(Point { index: index.parse().ok()?, mark, time: time.parse().ok()? })
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012}-{:016x}-{}", self.index, self.mark, self.time)
    }
}

/// The type of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The database, as it was at this time, in microseconds since 1970.
    Base { made: u64 },
    /// The entries after `from`. An early segment was written while its first base was still
    /// uploading, so that base may never have existed.
    Segment { from: Point, is_early: bool },
}

/// The metadata needed to plan a restore.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Name {
    /// The ID of the timeline, in hexadecimal.
    pub cluster: String,
    /// Increases each time a leader lists the store. It keeps the names of two writers apart.
    pub epoch: u64,
    pub kind: Kind,
    /// The position after this object is applied.
    pub to: Point,
}

impl Name {
    /// Returns `None` for an unrelated object.
    pub(crate) fn parse(text: &str) -> Option<Name> {
        let (cluster, file) = text.split_once('/')?;
        let (kind, epoch, to) = match file.strip_suffix(EXTENSION)?.split('-').collect::<Vec<_>>()[..]
        {
            ["base", made, index, mark, time, epoch] => {
                let made = made.parse::<Timestamp>().ok()?.as_microsecond().try_into().ok()?;
                (Kind::Base { made }, epoch, Point::parse(index, mark, time)?)
            }
            ["log", a, b, c, index, mark, time, epoch, ref more @ ..] => {
                let from = Point::parse(a, b, c)?;
                let to = Point::parse(index, mark, time)?;
                let kind = Kind::Segment { from, is_early: !more.is_empty() };
                (kind, epoch, Some(to).filter(|to| from.index < to.index)?)
            }
            _ => return None,
        };
        let name = Name { cluster: cluster.to_owned(), epoch: epoch.parse().ok()?, kind, to };
        (is_cluster(cluster) && name.to_string() == text).then_some(name)
    }

    /// When it was made, if it is a base.
    pub fn made(&self) -> Option<u64> {
        match self.kind {
            Kind::Base { made } => Some(made),
            Kind::Segment { .. } => None,
        }
    }

    /// Where it begins, if it is a segment.
    pub(crate) fn start(&self) -> Option<Point> {
        match self.kind {
            Kind::Base { .. } => None,
            Kind::Segment { from, .. } => Some(from),
        }
    }

    /// A sort key: newer objects are greater.
    pub(crate) fn rank(&self) -> (u64, u64, Option<u64>) {
        (self.epoch, self.to.index, self.made())
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Name { cluster, epoch, kind, to } = self;
        match kind {
            Kind::Base { made } => {
                let made = timestamp(*made).strftime("%Y%m%dT%H%M%S%.6fZ");
                write!(f, "{cluster}/base-{made}-{to}-{epoch}{EXTENSION}")
            }
            Kind::Segment { from, is_early } => {
                let early = if *is_early { "-early" } else { "" };
                write!(f, "{cluster}/{SEGMENT_PREFIX}{from}-{to}-{epoch}{early}{EXTENSION}")
            }
        }
    }
}

pub(crate) fn is_cluster(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit())
}

pub(crate) fn timestamp(microseconds: u64) -> Timestamp {
    let time = i64::try_from(microseconds).ok().and_then(|us| Timestamp::from_microsecond(us).ok());
    time.unwrap_or(Timestamp::MAX)
}

pub(crate) fn system_time(microseconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(microseconds)
}

pub fn microseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_micros().try_into().unwrap_or(u64::MAX)
}
