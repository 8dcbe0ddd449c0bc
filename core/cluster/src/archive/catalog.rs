//! [`Catalog`]: plans restores and retention from object names alone, without I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use quorumlite_base::error::{Error, Result};

use super::name::{Kind, Name, Point, system_time, timestamp};
use super::options::not_restored;

/// A restored cluster shares this many leading bytes of its ID with the original.
pub(super) const FAMILY: usize = 8;

/// A full backup in a store, and the extent of the log archived after it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredBackup {
    /// The ID of the cluster that made it, 32 hexadecimal digits.
    pub cluster_id: String,
    /// Its name below the prefix.
    pub name: String,
    /// Its stored size in bytes.
    pub bytes: u64,
    /// The last log index that it includes.
    pub index: u64,
    /// When it was made.
    pub time: SystemTime,
    /// The last index that can be restored from it.
    pub last_index: u64,
    /// The time of the last restorable write, or `time` if that is later.
    pub last_time: SystemTime,
}

impl StoredBackup {
    #[doc(hidden)]
    pub fn new(
        cluster_id: String,
        name: String,
        bytes: u64,
        (index, time): (u64, SystemTime),
        (last_index, last_time): (u64, SystemTime),
    ) -> StoredBackup {
        StoredBackup { cluster_id, name, bytes, index, time, last_index, last_time }
    }
}

/// A base or a segment in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Object {
    pub name: Name,
    /// Its path below the prefix.
    pub key: String,
    pub bytes: u64,
}

/// The restore target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Latest,
    Index(u64),
    /// Microseconds since 1970.
    Time(u64),
}

/// For each reachable point, the last object in the chain that reaches it.
type Reached<'a> = HashMap<Point, &'a Object>;

/// The objects in a store.
#[derive(Debug)]
pub struct Catalog {
    /// Bases first, then segments by where they begin.
    objects: Vec<Object>,
}

impl Catalog {
    pub(super) fn new(mut objects: Vec<Object>) -> Catalog {
        objects.sort_by_key(|object| (object.name.start(), object.name.rank()));
        Catalog { objects }
    }

    /// Whether no backup was ever completed. A segment that is not early proves that a base
    /// existed.
    pub(super) fn is_empty(&self) -> bool {
        let is_early = |object: &Object| {
            matches!(object.name.kind, super::Kind::Segment { is_early: true, .. })
        };
        self.objects.iter().all(is_early)
    }

    /// The oldest first.
    fn bases(&self) -> impl DoubleEndedIterator<Item = &Object> {
        self.objects.iter().filter(|object| object.name.start().is_none())
    }

    fn segments(&self) -> impl DoubleEndedIterator<Item = (Point, &Object)> {
        self.objects.iter().filter_map(|object| Some((object.name.start()?, object)))
    }

    /// An epoch higher than that of any object.
    pub(crate) fn next_epoch(&self) -> u64 {
        self.objects.iter().map(|o| o.name.epoch.saturating_add(1)).max().unwrap_or(1)
    }

    /// The objects reachable from `bases`, and the shortest chain to each point.
    fn follow<'a>(
        &'a self,
        bases: impl Iterator<Item = &'a Object>,
    ) -> (Vec<&'a Object>, Reached<'a>) {
        let mut usable: Vec<_> = bases.collect();
        let mut reached: Reached = usable.iter().map(|base| (base.name.to, *base)).collect();
        for (from, segment) in self.segments() {
            if reached.contains_key(&from) {
                usable.push(segment);
                reached.entry(segment.name.to).or_insert(segment);
            }
        }
        (usable, reached)
    }

    /// The base and segments that restore the latest state. The catalog must hold only one cluster.
    pub(crate) fn latest(&self) -> Vec<&Object> {
        let (usable, reached) = self.follow(self.bases());
        let last = most_recent(usable.into_iter());
        chain(last.and_then(|last| reached.get(&last.name.to).copied()), &reached)
    }

    /// Whether an object was deleted, so that the newest segments are unreachable.
    fn has_gap(&self) -> bool {
        let reached = most_recent(self.follow(self.bases()).0.into_iter()).map(|o| o.name.rank());
        self.objects.iter().any(|object| {
            matches!(object.name.kind, Kind::Segment { is_early: false, .. })
                && Some(object.name.rank()) > reached
        })
    }

    /// The base and segments that restore `goal`. The last segment may extend beyond it.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` if the backups do not cover `goal`.
    pub(super) fn plan(&self, goal: Goal) -> Result<Vec<&Object>> {
        let chain = match goal {
            Goal::Latest if self.has_gap() => Vec::new(),
            Goal::Latest => self.latest(),
            Goal::Index(index) => {
                let (usable, reached) = self.follow(self.bases());
                let first = |o: &Object| o.name.start().map_or(o.name.to.index, |p| p.index + 1);
                let has = |o: &&Object| (first(o)..=o.name.to.index).contains(&index);
                chain(most_recent(usable.into_iter().filter(has)), &reached)
            }
            Goal::Time(time) => {
                let before = self.bases().filter(|base| base.name.made() <= Some(time));
                let (usable, reached) = self.follow(before);
                let begun = |o: &&Object| o.name.start().is_none_or(|from| from.time <= time);
                let last = most_recent(usable.into_iter().filter(begun));
                // Otherwise a gap follows, which may contain writes from before the target time.
                let is_sure = |last: &&Object| {
                    let to = last.name.to;
                    let end = self.latest().last().map(|end| end.name.to);
                    let same =
                        |b: &Object| b.name.made() >= Some(time) && b.name.to.time == to.time;
                    (last.name.start().is_some() && to.time > time)
                        || (end == Some(to) && !self.has_gap())
                        || self.bases().any(same)
                };
                chain(last.filter(is_sure), &reached)
            }
        };
        if chain.is_empty() { Err(self.not_covered(goal)) } else { Ok(chain) }
    }

    fn not_covered(&self, goal: Goal) -> Error {
        let wanted = match goal {
            Goal::Latest => {
                "the end of their log, part of which was deleted: set to_index".to_owned()
            }
            Goal::Index(index) => format!("index {index}"),
            Goal::Time(time) => timestamp(time).to_string(),
        };
        let mut spans: Vec<(&Object, Point)> = Vec::new();
        for (base, end) in self.reaches() {
            if spans.last().is_none_or(|(_, before)| *before != end) {
                spans.push((base, end));
            }
        }
        let spans = spans.iter().map(|(base, end)| {
            let made = base.name.made().unwrap_or(0);
            let (from, to) = (timestamp(made), timestamp(end.time.max(made)));
            format!("index {} to {} ({from} to {to})", base.name.to.index, end.index)
        });
        let spans = spans.collect::<Vec<_>>().join(", ");
        not_restored(format_args!("the backups do not reach {wanted}. They cover {spans}"))
    }

    /// Each base, and the farthest point that it leads to.
    fn reaches(&self) -> Vec<(&Object, Point)> {
        let mut ends: HashMap<Point, Point> = HashMap::new();
        for (from, segment) in self.segments().rev() {
            let end = *ends.get(&segment.name.to).unwrap_or(&segment.name.to);
            ends.entry(from).and_modify(|other| *other = end.max(*other)).or_insert(end);
        }
        self.bases().map(|base| (base, *ends.get(&base.name.to).unwrap_or(&base.name.to))).collect()
    }

    /// The full backups, oldest first.
    pub(crate) fn describe(&self) -> Vec<StoredBackup> {
        let described = self.reaches().into_iter().map(|(base, end)| {
            let made = base.name.made().unwrap_or(0);
            StoredBackup {
                cluster_id: base.name.cluster.clone(),
                name: base.key.clone(),
                bytes: base.bytes,
                index: base.name.to.index,
                time: system_time(made),
                last_index: end.index,
                last_time: system_time(end.time.max(made)),
            }
        });
        let mut all: Vec<_> = described.collect();
        all.sort_by_key(|backup| backup.time);
        all
    }

    /// The keys to delete in order to keep the last `keep` bases of one cluster. Bases come first,
    /// so that an interruption leaves none without its log.
    pub(crate) fn surplus(&self, keep: usize) -> Vec<String> {
        let gone = self.bases().count().saturating_sub(keep);
        let (_, reached) = self.follow(self.bases().skip(gone));
        let useless = self.segments().filter(|(from, _)| !reached.contains_key(from));
        let all = self.bases().take(gone).chain(useless.map(|(_, segment)| segment));
        all.map(|object| object.key.clone()).collect()
    }

    /// Selects one cluster: the named one, the only one, or, among clusters restored from each
    /// other, the one that was active at `goal`.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` if the choice is ambiguous.
    pub(super) fn of_cluster(self, named: Option<&str>, goal: Goal) -> Result<Catalog> {
        // The times of each cluster's first and last write.
        let mut clusters: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
        for (base, end) in self.reaches() {
            let made = base.name.made().unwrap_or(0);
            let (first, last) = clusters.entry(&base.name.cluster).or_insert((made, made));
            (*first, *last) = (made.min(*first), made.max(end.time).max(*last));
        }
        let mut lifetimes: Vec<_> = clusters.into_iter().collect();
        lifetimes.sort_by_key(|(_, times)| *times);
        let sequential = lifetimes.windows(2).all(|pair| {
            let [(one, (_, last)), (next, (first, _))] = pair else { return false };
            one[..2 * FAMILY] == next[..2 * FAMILY] && last < first
        });
        if lifetimes.is_empty() {
            return Err(not_restored("the store has a log, but no full backup at which it begins"));
        }
        let chosen = match (named, goal) {
            (Some(named), _) => lifetimes.iter().find(|(id, _)| *id == named),
            (None, _) if lifetimes.len() == 1 => lifetimes.first(),
            (None, Goal::Latest) if sequential => lifetimes.last(),
            (None, Goal::Time(time)) if sequential => {
                lifetimes.iter().rfind(|(_, (first, _))| *first <= time).or(lifetimes.first())
            }
            // The same index can exist in every cluster.
            _ => None,
        };
        let Some(chosen) = chosen.map(|(id, _)| id.to_string()) else {
            let all = lifetimes.iter().map(|(id, (first, last))| {
                format!("{id} ({} to {})", timestamp(*first), timestamp(*last))
            });
            return Err(not_restored(format_args!(
                "several clusters have backups there; choose one with the cluster option: {}",
                all.collect::<Vec<_>>().join(", ")
            )));
        };
        let objects = self.objects.into_iter().filter(|object| object.name.cluster == chosen);
        Ok(Catalog { objects: objects.collect() })
    }
}

fn most_recent<'a>(objects: impl Iterator<Item = &'a Object>) -> Option<&'a Object> {
    objects.max_by_key(|object| object.name.rank())
}

/// The chain of objects that ends with `last`, in order.
fn chain<'a>(last: Option<&'a Object>, reached: &Reached<'a>) -> Vec<&'a Object> {
    let before = |object: &&'a Object| reached.get(&object.name.start()?).copied();
    let mut chain: Vec<_> = std::iter::successors(last, before).collect();
    chain.reverse();
    chain
}
