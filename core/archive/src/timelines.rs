//! Chooses the timeline that a restore reads.
//!
//! The timeline that was restored last wins, unless an earlier one wrote later than everything in
//! it. If the restore left out writes, it may have been a drill, so it wins only once it has a
//! write of its own. A copy continues its parent only if the parent has been inactive since the
//! fork, as it is when a directory was moved.

use std::collections::BTreeSet;

use quorumlite_base::error::{Error, Result};

use crate::catalog::{Catalog, Goal};
use crate::marker::{Marker, Reason, are_related};
use crate::name::{Name, Point, timestamp};
use crate::options::not_restored;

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
    /// `CONFIG_RESTORE` if the choice is ambiguous, or the timeline has no base.
    pub(crate) fn select(&self, named: Option<&str>, goal: Goal) -> Result<(Catalog, Goal)> {
        let id = self.choose(named, goal)?;
        if self.names(id).any(|name| name.made().is_some()) {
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
        if let Some(copy) = self.copies(id).next() {
            return Some(format!("a copy of this directory backs up to {}", copy.timeline));
        }
        if self.only(id).has_branches() {
            return Some(format!("two directories have written different histories to {id}"));
        }
        match self.choose(None, Goal::Latest) {
            _ if !self.ids().contains(id) => None,
            Ok(chosen) if chosen == id => None,
            Ok(chosen) => Some(format!("a restore would use {chosen}, but this node writes {id}")),
            Err(e) => Some(e.message().to_owned()),
        }
    }

    /// The markers that `id` must write so that no copy is restored in its place.
    pub fn missing_claims(&self, id: &str) -> Vec<Marker> {
        self.copies(id).map(claim).filter(|claim| !self.markers.contains(claim)).collect()
    }

    /// The time of the first write after the point `end` of timeline `id` that the members have
    /// marked as missing. It may be that of a restored cluster which has never made a backup.
    pub(crate) fn missing_after(&self, id: &str, end: Point) -> Option<u64> {
        let is_later = |marker: &&Marker| {
            if marker.timeline == id {
                return marker.index > end.index;
            }
            let has_base = self.names(&marker.timeline).any(|name| name.made().is_some());
            are_related(&marker.timeline, id) && !has_base && marker.time > end.time
        };
        let missing = self.markers.iter().filter(|marker| marker.reason == Reason::Missing);
        missing.filter(is_later).map(|marker| marker.time).min()
    }

    /// The latest time in any timeline.
    pub(crate) fn last_activity(&self) -> u64 {
        self.ids().into_iter().map(|id| self.end(id)).max().unwrap_or(0)
    }

    fn choose(&self, named: Option<&str>, goal: Goal) -> Result<&str> {
        let ids = self.ids();
        let is_root = |id: &&str| match (named, self.origin(id)) {
            (Some(named), _) => *id == named,
            (None, Some(m)) => m.reason != Reason::Copy || !ids.contains(m.other.as_str()),
            (None, None) => true,
        };
        let mut roots: Vec<&str> = ids.iter().copied().filter(is_root).collect();
        roots.sort_by_key(|id| (self.origin(id).map(Marker::order), self.start(id)));
        // The same index can exist in every timeline.
        let is_index = matches!(goal, Goal::Index(_));
        if roots.windows(2).any(|pair| is_index || !are_related(pair[0], pair[1])) {
            return Err(self.ambiguous());
        }
        if let Goal::Time(time) = goal {
            roots.truncate(roots.iter().rposition(|id| self.start(id) <= time).unwrap_or(0) + 1);
        }
        let last = roots.pop().ok_or_else(|| self.ambiguous())?;
        let mut earlier = roots.into_iter().flat_map(|id| self.after_moves(id, goal));
        let candidates = self.after_moves(last, goal);
        match candidates[..] {
            [chosen] if earlier.all(|id| self.last_write(id) <= self.end(chosen)) => {
                match self.hidden_by(chosen).filter(|_| named.is_none()) {
                    None => Ok(chosen),
                    Some(other) => Err(not_restored(format_args!(
                        "{chosen} was restored to an earlier state and has no writes of its own, \
                         so it may be a drill, and {other} has writes that it lacks. Choose one \
                         with the cluster option"
                    ))),
                }
            }
            _ => Err(self.ambiguous()),
        }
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

    /// The timelines that continue `id` at `goal`: itself, unless its directory was moved.
    fn after_moves<'a>(&'a self, id: &'a str, goal: Goal) -> Vec<&'a str> {
        let mut pending = vec![id];
        let mut visited = BTreeSet::from([id]);
        let mut ends = Vec::new();
        while let Some(id) = pending.pop() {
            let before = pending.len();
            for copy in self.copies(id) {
                let has_begun = match goal {
                    Goal::Latest => true,
                    Goal::Index(index) => index > copy.index,
                    Goal::Time(time) => time >= copy.time,
                };
                let is_move =
                    self.last_write(id) == copy.supersedes && !self.markers.contains(&claim(copy));
                if has_begun && is_move && visited.insert(copy.timeline.as_str()) {
                    pending.push(copy.timeline.as_str());
                }
            }
            if pending.len() == before {
                ends.push(id);
            }
        }
        ends
    }

    fn ambiguous(&self) -> Error {
        let describe = |id: &str| {
            format!("{id} ({} to {})", timestamp(self.start(id)), timestamp(self.end(id)))
        };
        let all: Vec<_> = self.ids().into_iter().map(describe).collect();
        if all.is_empty() {
            return not_restored(
                "the store has an archived log, but no full backup to apply it to",
            );
        }
        not_restored(format_args!(
            "several clusters have backups there; choose one with the cluster option: {}",
            all.join(", ")
        ))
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

    fn copies(&self, id: &str) -> impl Iterator<Item = &Marker> {
        self.markers.iter().filter(move |m| m.other == id && m.reason == Reason::Copy)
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

/// The marker with which the original answers the marker of a `copy`.
fn claim(copy: &Marker) -> Marker {
    let timeline = copy.other.clone();
    let other = copy.timeline.clone();
    Marker { timeline, other, reason: Reason::Original, ..*copy }
}
