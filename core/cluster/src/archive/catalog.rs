//! [`Catalog`]: what a store has, and where that leads. Decided by names alone, without side effects.

use std::collections::{BTreeMap, HashMap};
use std::time::SystemTime;

use quorumlite_base::error::{Error, Result};

use super::name::{Kind, Name, Point, system_time, timestamp};
use super::options::not_restored;

/// The ids of a cluster and of those that were restored from it begin with so many equal bytes.
pub(super) const FAMILY: usize = 8;

/// A full backup in a store, and how far the log after it leads.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredBackup {
    /// The cluster that has made it, 32 hexadecimal digits.
    pub cluster_id: String,
    /// Its name below the prefix.
    pub name: String,
    /// Its size there, in bytes.
    pub bytes: u64,
    /// The log index at which that is the content of the database.
    pub index: u64,
    /// When it was made.
    pub time: SystemTime,
    /// The last index that can be restored from it.
    pub last_index: u64,
    /// The time of the last write up to there; `time`, where that is later.
    pub last_time: SystemTime,
}

/// One object of ours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub name: Name,
    /// Where it lies below the prefix.
    pub key: String,
    pub bytes: u64,
}

/// What is to be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Latest,
    Index(u64),
    /// Microseconds since 1970.
    Time(u64),
}

/// The last object on the way to each point that can be reached.
type Reached<'a> = HashMap<Point, &'a Object>;

/// See the module's documentation.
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

    /// Whether nothing was ever backed up: a log that has lost its base shows that something was.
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

    /// Higher than that of all that is there.
    pub(crate) fn next_epoch(&self) -> u64 {
        self.objects.iter().map(|o| o.name.epoch.saturating_add(1)).max().unwrap_or(1)
    }

    /// Everything that is of use with `bases`, and the shortest ways.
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

    /// A base and the segments after it that lead to the most recent state. Of one cluster.
    pub(crate) fn latest(&self) -> Vec<&Object> {
        let (usable, reached) = self.follow(self.bases());
        let last = most_recent(usable.into_iter());
        chain(last.and_then(|last| reached.get(&last.name.to).copied()), &reached)
    }

    /// Whether something more recent could be restored once: somebody has taken an object away.
    fn has_gap(&self) -> bool {
        let reached = most_recent(self.follow(self.bases()).0.into_iter()).map(|o| o.name.rank());
        self.objects.iter().any(|object| {
            matches!(object.name.kind, Kind::Segment { is_early: false, .. })
                && Some(object.name.rank()) > reached
        })
    }

    /// As [`Catalog::latest`]; the last segment may lead beyond `goal`.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` where it is not known what the content was then.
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
                // Otherwise something is missing after it, which may have been written before that time.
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
        if chain.is_empty() { Err(self.out_of_reach(goal)) } else { Ok(chain) }
    }

    fn out_of_reach(&self, goal: Goal) -> Error {
        let wanted = match goal {
            Goal::Latest => {
                "the end of their log, of which a part was taken away: say to_index".to_owned()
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
        not_restored(format_args!("the backups do not lead to {wanted}. They have {spans}"))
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

    /// For people, the oldest first.
    pub(super) fn describe(&self) -> Vec<StoredBackup> {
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

    /// What goes where only the last `keep` bases stay: the bases first, so that none is left without its log. Of one
    /// cluster.
    pub(crate) fn surplus(&self, keep: usize) -> Vec<String> {
        let gone = self.bases().count().saturating_sub(keep);
        let (_, reached) = self.follow(self.bases().skip(gone));
        let useless = self.segments().filter(|(from, _)| !reached.contains_key(from));
        let all = self.bases().take(gone).chain(useless.map(|(_, segment)| segment));
        all.map(|object| object.key.clone()).collect()
    }

    /// What one cluster has written: the one that is named, or the only one, or that whose turn it was among clusters
    /// that were restored from each other.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` where somebody has to say which.
    pub(super) fn of_cluster(self, named: Option<&str>, goal: Goal) -> Result<Catalog> {
        // When each began to write, and when it did last.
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
            // An index may be one of each.
            _ => None,
        };
        let Some(chosen) = chosen.map(|(id, _)| id.to_string()) else {
            let all = lifetimes.iter().map(|(id, (first, last))| {
                format!("{id} ({} to {})", timestamp(*first), timestamp(*last))
            });
            return Err(not_restored(format_args!(
                "say with cluster which of those is meant that have backups there: {}",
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

/// All that leads to `last`, and itself, in order.
fn chain<'a>(last: Option<&'a Object>, reached: &Reached<'a>) -> Vec<&'a Object> {
    let before = |object: &&'a Object| reached.get(&object.name.start()?).copied();
    let mut chain: Vec<_> = std::iter::successors(last, before).collect();
    chain.reverse();
    chain
}
