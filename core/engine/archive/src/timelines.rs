//! Chooses the timeline that a restore reads.
//!
//! A restored timeline **replaces** an earlier one that has been inactive since, as after a
//! disaster. One that still runs prevents that with a write or a **claim**. A copy replaces nothing,
//! because a store cannot tell a test from its original. A restore needs exactly one timeline that
//! has not been replaced. If that one left out writes, it may have been a drill, so it is chosen only
//! once it has a write of its own.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, Result};

use crate::catalog::{Catalog, Goal, Object};
use crate::marker::{Marker, Reason, are_related};
use crate::name::{Name, Point, timestamp};
use crate::options::not_restored;

const HOW_TO_CHOOSE: &str =
    "Choose one with the option cluster (--cluster ID, or --restore-cluster ID beside --restore)";

/// What the choice needs to know about a timeline. Times are microseconds since 1970.
struct Timeline<'a> {
    id: &'a str,
    origin: Option<&'a Marker>,
    start: u64,
    last_write: u64,
    last_write_index: u64,
}

impl Timeline<'_> {
    fn order(&self) -> (Option<u64>, u64) {
        (self.origin.map(Marker::order), self.start)
    }

    /// Whether it was restored after the last write of `earlier`.
    fn follows(&self, earlier: &Timeline<'_>) -> bool {
        let has_ended = match self.origin {
            None => earlier.last_write <= self.start,
            Some(origin) if origin.reason == Reason::Copy => false,
            // A recovery takes its time from the machine, whose clock may be behind the log's.
            Some(origin) => {
                earlier.last_write <= origin.supersedes
                    || (origin.other == earlier.id && earlier.last_write_index <= origin.index)
            }
        };
        has_ended && earlier.order() < self.order()
    }

    /// The marker with which `earlier` denies that this timeline has replaced it.
    fn claim_of(&self, earlier: &Timeline<'_>) -> Option<Marker> {
        let timeline = earlier.id.to_owned();
        let other = self.id.to_owned();
        self.origin.map(|origin| Marker { timeline, other, reason: Reason::Original, ..*origin })
    }

    fn describe(&self) -> String {
        let kind = match self.origin {
            None => "an original".to_owned(),
            Some(origin) if origin.reason == Reason::Copy => format!("a copy of {}", origin.other),
            Some(origin) => format!("restored from {}", origin.other),
        };
        let start = timestamp(self.start);
        let end = timestamp(self.last_write.max(self.start));
        format!("{} ({kind}, {start} to {end})", self.id)
    }
}

impl Catalog {
    /// The objects of one timeline.
    pub fn only(&self, id: &str) -> Catalog {
        let objects = self.objects.iter().filter(|object| object.name.cluster == id);
        let markers = self.markers.iter().filter(|marker| marker.timeline == id);
        Catalog::new(objects.cloned().collect(), markers.cloned().collect())
    }

    /// The objects that serve `goal`, and the goal within them.
    ///
    /// # Errors
    /// `CONFIG_RESTORE` if the choice is ambiguous, another store may have later writes, or the
    /// timeline has no base.
    pub(crate) fn select(&self, named: Option<&str>, goal: Goal) -> Result<(Catalog, Goal)> {
        let id = self.choose(named, goal)?;
        if named.is_none() && self.unshared_since(id).is_some_and(|since| goal.reaches(since)) {
            return Err(not_restored(format_args!(
                "the members did not all back up to this place, so another machine may have later \
                 writes. Compare what `quorumlite restore URL` lists on each. To restore from this \
                 one, set cluster to {id}"
            )));
        }
        if self.has_base(id) {
            return Ok((self.only(id), goal));
        }
        let has_writes = self.names(id).any(|n| n.start().is_some_and(|p| p.time != n.to.time));
        match self.origin(id).filter(|origin| self.ids().contains(origin.other.as_str())) {
            // The latest archived state of this timeline is the one with which it began.
            Some(origin) if goal == Goal::Latest && !has_writes => {
                Ok((self.only(&origin.other), Goal::Index(origin.index)))
            }
            _ => Err(not_restored(format_args!(
                "{id} began at {} and has no full backup: set to_time to an earlier time",
                timestamp(self.start(id))
            ))),
        }
    }

    /// Describes another writer that affects the restores of timeline `id`.
    pub fn clash(&self, id: &str) -> Option<String> {
        if self.only(id).has_branches() {
            return Some(format!("two directories have written different histories to {id}"));
        }
        if !self.ids().contains(id) {
            return None;
        }
        let timelines = self.timelines();
        let rivals = self.current(&timelines).into_iter().map(|timeline| timeline.id);
        let rivals: Vec<_> = rivals.filter(|other| *other != id).collect();
        if rivals.is_empty() {
            return self.choose(None, Goal::Latest).err().map(|e| e.message().to_owned());
        }
        Some(format!(
            "a restore must choose between several histories: this node writes {id}, and a copy or \
             its original has written {}",
            rivals.join(", ")
        ))
    }

    /// The markers that `id` must write so that no other timeline is restored in its place.
    pub fn missing_claims(&self, id: &str) -> Vec<Marker> {
        let timelines = self.timelines();
        let Some(own) = timelines.iter().find(|timeline| timeline.id == id) else {
            return Vec::new();
        };
        let successors = timelines.iter().filter(|later| self.replaces(later, own));
        successors.filter_map(|later| later.claim_of(own)).collect()
    }

    /// The bases whose key a new timeline `id` inherits, the oldest first. They are those of its
    /// parent and of the parent's replacements, so that a test copy's key does not count.
    pub(crate) fn inherited_bases(&self, id: &str) -> Vec<&Object> {
        let timelines = self.timelines();
        let find = |id: &str| timelines.iter().find(|timeline| timeline.id == id);
        let parent = self.origin(id).and_then(|origin| find(&origin.other));
        let is_inherited = |base: &&Object| match (parent, find(&base.name.cluster)) {
            (Some(parent), Some(other)) => other.id == parent.id || self.replaces(other, parent),
            _ => true,
        };
        let mut bases: Vec<_> = self.bases().filter(is_inherited).collect();
        bases.sort_by_key(|base| base.name.made());
        bases
    }

    /// The time from which timeline `id`, restored up to `end`, is marked as lacking writes.
    pub(crate) fn missing_after(&self, id: &str, end: Point) -> Option<u64> {
        let is_later = |marker: &&Marker| {
            if marker.timeline == id { marker.index > end.index } else { marker.time > end.time }
        };
        let missing = self.marked(id, Reason::Missing).filter(is_later);
        missing.map(|marker| marker.time).chain(self.unshared_since(id)).min()
    }

    /// The time of the last write of timeline `id`, if another store may have later ones.
    fn unshared_since(&self, id: &str) -> Option<u64> {
        self.marked(id, Reason::Unshared).next().map(|_| self.last_write(id))
    }

    /// The markers of timeline `id`, and of any restored cluster that has never made a backup.
    fn marked(&self, id: &str, reason: Reason) -> impl Iterator<Item = &Marker> {
        let applies = move |timeline: &str| {
            timeline == id || (are_related(timeline, id) && !self.has_base(timeline))
        };
        self.markers.iter().filter(move |m| m.reason == reason && applies(&m.timeline))
    }

    /// The latest time in any timeline.
    pub(crate) fn last_activity(&self) -> u64 {
        self.ids().into_iter().map(|id| self.end(id)).max().unwrap_or(0)
    }

    fn choose(&self, named: Option<&str>, goal: Goal) -> Result<&str> {
        let mut timelines = self.timelines();
        if let Some(named) = named {
            let found = timelines.iter().find(|timeline| timeline.id == named);
            return found.map(|timeline| timeline.id).ok_or_else(|| ambiguous(&timelines));
        }
        if timelines.windows(2).any(|pair| !are_related(pair[0].id, pair[1].id)) {
            return Err(ambiguous(&timelines));
        }
        let candidates: Vec<_> = match goal {
            Goal::Latest => self.current(&timelines),
            Goal::Time(time) => {
                let last_begun = timelines.iter().rposition(|timeline| timeline.start <= time);
                timelines.truncate(last_begun.unwrap_or(0) + 1);
                self.current(&timelines)
            }
            // The same index can exist in every timeline.
            Goal::Index(index) => {
                let ids = self.ids();
                let is_shared = |origin: &Marker| {
                    origin.reason == Reason::Copy
                        && index <= origin.index
                        && ids.contains(origin.other.as_str())
                };
                timelines.iter().filter(|t| !t.origin.is_some_and(is_shared)).collect()
            }
        };
        let [chosen] = candidates[..] else { return Err(ambiguous(candidates)) };
        let chosen = chosen.id;
        match self.hidden_by(chosen) {
            None => Ok(chosen),
            Some(other) => Err(not_restored(format_args!(
                "{chosen} was restored to an earlier state and has no writes of its own, so it may \
                 be a drill, and {other} has writes that it lacks. {HOW_TO_CHOOSE}"
            ))),
        }
    }

    /// Those of `timelines` that none of the others has replaced.
    fn current<'t, 'a>(&self, timelines: &'t [Timeline<'a>]) -> Vec<&'t Timeline<'a>> {
        let is_replaced = |earlier| timelines.iter().any(|later| self.replaces(later, earlier));
        timelines.iter().filter(|timeline| !is_replaced(*timeline)).collect()
    }

    fn replaces(&self, later: &Timeline<'_>, earlier: &Timeline<'_>) -> bool {
        later.follows(earlier)
            && later.claim_of(earlier).is_none_or(|claim| !self.markers.contains(&claim))
    }

    /// A timeline with writes that were left out when `id` was restored, unless `id` has written.
    fn hidden_by<'a>(&'a self, mut id: &'a str) -> Option<&'a str> {
        let ids = self.ids();
        // The bound ends a cycle of markers.
        for _ in &ids {
            let origin = self.origin(id).filter(|origin| origin.reason == Reason::Restore)?;
            let parent = origin.other.as_str();
            if self.only(id).has_writes() {
                return None;
            }
            if self.only(parent).last_write_index() > origin.index {
                return Some(parent);
            }
            let succeeds_parent = |other: &&str| {
                self.start(other) > self.start(parent)
                    && self.last_write(other) > self.last_write(parent)
                    && self.only(other).has_writes()
            };
            if let Some(successor) = ids.iter().copied().find(succeeds_parent) {
                return Some(successor);
            }
            id = parent;
        }
        None
    }

    /// In the order in which they began.
    fn timelines(&self) -> Vec<Timeline<'_>> {
        let summarize = |id| {
            let own = self.only(id);
            Timeline {
                id,
                origin: self.origin(id),
                start: self.start(id),
                last_write: own.end_point().time,
                last_write_index: own.last_write_index(),
            }
        };
        let mut timelines: Vec<_> = self.ids().into_iter().map(summarize).collect();
        timelines.sort_by_key(Timeline::order);
        timelines
    }

    fn ids(&self) -> BTreeSet<&str> {
        let marked = self.markers.iter().map(|marker| marker.timeline.as_str());
        self.bases().map(|base| base.name.cluster.as_str()).chain(marked).collect()
    }

    fn names(&self, id: &str) -> impl Iterator<Item = &Name> {
        self.objects.iter().map(|object| &object.name).filter(move |name| name.cluster == id)
    }

    fn origin(&self, id: &str) -> Option<&Marker> {
        let begins = |m: &&Marker| matches!(m.reason, Reason::Restore | Reason::Copy);
        self.markers.iter().filter(begins).find(|m| m.timeline == id)
    }

    fn has_base(&self, id: &str) -> bool {
        self.names(id).any(|name| name.made().is_some())
    }

    fn start(&self, id: &str) -> u64 {
        let first_base = self.names(id).filter_map(Name::made).min();
        self.origin(id).map(|origin| origin.time).or(first_base).unwrap_or(0)
    }

    fn last_write(&self, id: &str) -> u64 {
        self.only(id).end_point().time
    }

    fn end(&self, id: &str) -> u64 {
        let times = self.names(id).filter_map(Name::made).chain(self.origin(id).map(Marker::order));
        times.fold(self.last_write(id), u64::max)
    }
}

fn ambiguous<'t, 'a: 't>(choices: impl IntoIterator<Item = &'t Timeline<'a>>) -> Error {
    let choices: Vec<_> = choices.into_iter().map(Timeline::describe).collect();
    if choices.is_empty() {
        return not_restored("the store has an archived log, but no full backup to apply it to");
    }
    not_restored(format_args!(
        "the store has these histories: {}. {HOW_TO_CHOOSE}",
        choices.join("; ")
    ))
}
