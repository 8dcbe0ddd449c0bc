//! [`Catalog`]: plans restores and retention from object names alone, without I/O.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::time::SystemTime;

use quorumlite_base::error::{Error, Result};

use crate::marker::Marker;
use crate::name::{Kind, Name, Point, system_time, timestamp};
use crate::options::not_restored;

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
pub struct Object {
    pub name: Name,
    /// Its path below the prefix.
    pub key: String,
    pub bytes: u64,
}

/// The restore target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    Latest,
    Index(u64),
    /// Microseconds since 1970.
    Time(u64),
}

impl Goal {
    /// Whether it needs the writes made at `time`. An index names a state that the store has.
    pub(crate) fn reaches(self, time: u64) -> bool {
        match self {
            Goal::Latest => true,
            Goal::Index(_) => false,
            Goal::Time(goal) => time <= goal,
        }
    }
}

/// For each reachable point, the last object in the chain that reaches it.
type Reached<'a> = HashMap<Point, &'a Object>;

/// The objects in a store.
#[derive(Debug)]
pub struct Catalog {
    /// Bases first, then segments by where they begin.
    pub(crate) objects: Vec<Object>,
    pub markers: Vec<Marker>,
    /// For the time of each write, the lowest index at which it is an object's last write.
    writes: HashMap<u64, u64>,
}

impl Catalog {
    pub(crate) fn new(mut objects: Vec<Object>, markers: Vec<Marker>) -> Catalog {
        let mut writes: HashMap<u64, u64> = HashMap::new();
        for point in objects.iter().flat_map(|o| o.name.start().into_iter().chain([o.name.to])) {
            let index = writes.entry(point.time).or_insert(point.index);
            *index = point.index.min(*index);
        }
        let catalog = Catalog { objects: Vec::new(), markers, writes };
        objects.sort_by_cached_key(|o| (o.name.start(), catalog.progress(o), o.name.rank()));
        Catalog { objects, ..catalog }
    }

    /// Orders objects by their last write, so that elections and scrubs never outrank a write.
    fn progress(&self, object: &Object) -> (u64, u64) {
        let Point { index, time, .. } = object.name.to;
        // Earlier builds wrote the time 0 after a scrub, which hides the last write.
        (self.writes.get(&time).copied().filter(|_| time != 0).unwrap_or(index), time)
    }

    fn most_recent<'a>(&self, objects: impl Iterator<Item = &'a Object>) -> Option<&'a Object> {
        objects
            .max_by_key(|object| (self.progress(object), object.name.to.index, object.name.rank()))
    }

    /// The end of the most recent object, even if it cannot be restored.
    pub fn end_point(&self) -> Point {
        self.most_recent(self.objects.iter()).map(|last| last.name.to).unwrap_or_default()
    }

    /// The lowest index of an object that ends at or after the last write.
    pub(crate) fn last_write_index(&self) -> u64 {
        self.objects.iter().map(|object| self.progress(object).0).max().unwrap_or(0)
    }

    /// Whether the log had a write. A restored cluster's log begins without any.
    pub(crate) fn has_writes(&self) -> bool {
        self.writes.keys().any(|time| self.indexes_of(*time).is_some())
    }

    /// The indexes among which the write with this time is. `None` if the time is not a write's: a
    /// base whose log was purged uses its own time instead.
    pub fn indexes_of(&self, time: u64) -> Option<RangeInclusive<u64>> {
        if time == 0 || self.bases().any(|base| base.name.made() == Some(time)) {
            return None;
        }
        let adding = self.segments().rfind(|(from, o)| from.time != time && o.name.to.time == time);
        Some(adding.map_or(0, |(from, _)| from.index + 1)..=*self.writes.get(&time)?)
    }

    /// Whether no backup was ever completed. A segment that is not early proves that a base
    /// existed.
    pub(crate) fn is_empty(&self) -> bool {
        let is_early = |object: &Object| {
            matches!(object.name.kind, crate::Kind::Segment { is_early: true, .. })
        };
        self.markers.is_empty() && self.objects.iter().all(is_early)
    }

    /// The oldest first.
    pub(crate) fn bases(&self) -> impl DoubleEndedIterator<Item = &Object> {
        self.objects.iter().filter(|object| object.name.start().is_none())
    }

    fn segments(&self) -> impl DoubleEndedIterator<Item = (Point, &Object)> {
        self.objects.iter().filter_map(|object| Some((object.name.start()?, object)))
    }

    /// An epoch higher than that of any object.
    pub fn next_epoch(&self) -> u64 {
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
    pub fn latest(&self) -> Vec<&Object> {
        let (usable, reached) = self.follow(self.bases());
        let last = self.most_recent(usable.into_iter());
        chain(last.and_then(|last| reached.get(&last.name.to).copied()), &reached)
    }

    /// The base and segments that lead to `end`. Empty if one is missing.
    pub fn chain_to(&self, end: Point) -> Vec<&Object> {
        let (_, reached) = self.follow(self.bases());
        chain(reached.get(&end).copied(), &reached)
    }

    /// Whether an object was deleted, so that the newest writes are unreachable.
    pub fn has_gap(&self) -> bool {
        let reached = self.latest().pop().map(|last| self.progress(last));
        self.objects.iter().any(|object| {
            matches!(object.name.kind, Kind::Segment { is_early: false, .. })
                && Some(self.progress(object)) > reached
        })
    }

    /// Whether a segment that begins before `index` leads to neither a base nor another segment.
    pub(crate) fn has_loose_end_before(&self, index: u64) -> bool {
        let known: HashSet<Point> =
            self.objects.iter().map(|o| o.name.start().unwrap_or(o.name.to)).collect();
        self.segments().any(|(from, o)| from.index < index && !known.contains(&o.name.to))
    }

    /// Whether a segment that begins at `index` or later is out of reach of the last `keep` bases.
    pub(crate) fn has_loose_start_from(&self, index: u64, keep: usize) -> bool {
        let gone = self.bases().count().saturating_sub(keep);
        let (_, reached) = self.follow(self.bases().skip(gone));
        self.segments().any(|(from, _)| from.index >= index && !reached.contains_key(&from))
    }

    /// Whether a second history ends with a write that the longest one lacks. Members also upload
    /// overlapping parts of one history, but then the shorter part ends with an earlier write.
    pub(crate) fn has_branches(&self) -> bool {
        let latest = self.latest();
        let Some(&best) = latest.last() else { return false };
        let (usable, reached) = self.follow(self.bases());
        let continued: HashSet<Point> = self.segments().map(|(from, _)| from).collect();
        let (index, time) = self.progress(best);
        usable.into_iter().filter(|o| !continued.contains(&o.name.to)).any(|other| {
            let to = other.name.to;
            let clock_went_back = || {
                self.segments()
                    .any(|(from, o)| o.name.to.index > to.index && o.name.to.time < from.time)
            };
            let is_concurrent = || {
                other.name.epoch > best.name.epoch
                    || chain(Some(other), &reached).first() == latest.first()
            };
            let is_later = to.time > time && is_concurrent() && !clock_went_back();
            (is_later || (to.time != time && self.progress(other).0 == index))
                && self.indexes_of(to.time).and(self.indexes_of(time)).is_some()
        })
    }

    /// The base and segments that restore `goal`. The last segment may extend beyond it.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` if the backups do not cover `goal`.
    pub(crate) fn plan(&self, goal: Goal) -> Result<Vec<&Object>> {
        if !matches!(goal, Goal::Index(_)) && self.has_branches() {
            return Err(not_restored(
                "two directories have written different histories to these backups: set to_index",
            ));
        }
        let chain = match goal {
            Goal::Latest if self.has_gap() => Vec::new(),
            Goal::Latest => self.latest(),
            Goal::Index(index) => {
                let (usable, reached) = self.follow(self.bases());
                let first = |o: &Object| o.name.start().map_or(o.name.to.index, |p| p.index + 1);
                let has = |o: &&Object| (first(o)..=o.name.to.index).contains(&index);
                // Prefer a base, which every build can restore.
                let order = |o: &&Object| (o.name.made().is_some(), o.name.to.time, o.name.rank());
                chain(usable.into_iter().filter(has).max_by_key(order), &reached)
            }
            Goal::Time(time) => {
                let before = self.bases().filter(|base| base.name.made() <= Some(time));
                let (usable, reached) = self.follow(before);
                let begun = |o: &&Object| o.name.start().is_none_or(|from| from.time <= time);
                let last = self.most_recent(usable.into_iter().filter(begun));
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
            let from = timestamp(made);
            let to = timestamp(end.time.max(made));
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
    pub fn describe(&self) -> Vec<StoredBackup> {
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
    /// so that an interruption leaves none without its log. Segments that end after the index
    /// `settled` stay, because their base may still be uploading.
    pub fn surplus(&self, keep: usize, settled: u64) -> Vec<String> {
        if self.has_branches() {
            return Vec::new();
        }
        let gone = self.bases().count().saturating_sub(keep);
        let (_, reached) = self.follow(self.bases().skip(gone));
        let useless = self.segments().filter(|(from, segment)| {
            !reached.contains_key(from) && segment.name.to.index <= settled
        });
        // Only this base shows that the last time is not that of a write.
        let last_time = Some(self.end_point().time);
        let expired = self.bases().take(gone).filter(|base| base.name.made() != last_time);
        let all = expired.chain(useless.map(|(_, segment)| segment));
        all.map(|object| object.key.clone()).collect()
    }
}

/// The chain of objects that ends with `last`, in order.
fn chain<'a>(last: Option<&'a Object>, reached: &Reached<'a>) -> Vec<&'a Object> {
    let before = |object: &&'a Object| reached.get(&object.name.start()?).copied();
    let mut chain: Vec<_> = std::iter::successors(last, before).collect();
    chain.reverse();
    chain
}
