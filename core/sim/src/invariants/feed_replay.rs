//! A feed delivers the net changes of every commit, in order, on any node: replaying it into plain
//! SQLite gives the same tables. Only unacknowledged commits are delivered again, and unchanged.

#[path = "../../../tests/sql/feeds/mirror.rs"]
mod mirror;

use std::collections::BTreeSet;
use std::sync::Arc;

use mirror::Mirror;
pub use mirror::content_queries;
use quorumlite::{Change, ChangeOp, Commit, Rows};

use crate::trace::{broken, require};

/// What all consumers of a database's first feed have received. Its positions start at 1.
#[derive(Default)]
pub struct Deliveries {
    commits: Vec<Commit>,
    /// The highest position whose acknowledgement has succeeded.
    pub acknowledged: u64,
    /// The highest position whose acknowledgement was attempted.
    attempted: u64,
}

impl Deliveries {
    /// The highest position delivered.
    pub fn position(&self) -> u64 {
        self.commits.len() as u64
    }

    /// Call this before sending an acknowledgement.
    pub fn begin_acknowledgement(&mut self, position: u64) {
        self.attempted = self.attempted.max(position);
    }

    /// Records a delivery to a consumer that must continue after the position `after`.
    pub fn see(&mut self, commit: Commit, after: u64) {
        let position = commit.position;
        require!(position > after, "position {position} is delivered again after {after}");
        let done = after.max(self.attempted);
        require!(position <= done + 1, "a consumer skips from position {done} to {position}");
        if let Some(earlier) = self.commits.get(position as usize - 1) {
            require!(*earlier == commit, "{earlier:?} is delivered again as {commit:?}");
            return;
        }
        let index = self.commits.last().map_or(0, |last| last.index);
        require!(commit.index >= index, "index {} follows {index}", commit.index);
        self.commits.push(commit);
    }

    /// `content` has each of [`content_queries`] with its result at [`Deliveries::position`].
    pub fn check(&self, content: &[(String, Rows)]) {
        let result = Mirror::open().and_then(|mirror| {
            let mut unknown = BTreeSet::new();
            for commit in &self.commits {
                let changes =
                    commit.changes.iter().filter_map(|change| without_resets(change, &mut unknown));
                mirror.apply(&Commit { changes: changes.collect(), ..commit.clone() })?;
            }
            let is_known =
                |sql: &str| !unknown.iter().any(|table| sql.ends_with(&format!(" {table}")));
            let mut known = content.iter().filter(|(sql, _)| is_known(sql));
            known.try_for_each(|(sql, rows)| mirror.compare(sql, rows))
        });
        if let Err(error) = result {
            broken!("{error}")
        }
    }
}

/// A consumer reads a table again after its reset, which cannot be done afterwards. The mirror
/// keeps such a table empty and `unknown`, until it is dropped.
fn without_resets(change: &Change, unknown: &mut BTreeSet<Arc<str>>) -> Option<Change> {
    match (change.op, &change.sql) {
        (ChangeOp::Reset, _) => {
            unknown.insert(change.table.clone());
            let sql = Some(format!("DELETE FROM {}", change.table));
            return Some(Change { op: ChangeOp::Schema, sql, ..change.clone() });
        }
        (_, Some(sql)) if sql.starts_with("DROP TABLE") => _ = unknown.remove(&change.table),
        (_, None) if unknown.contains(&change.table) => return None,
        _ => {}
    }
    Some(change.clone())
}

/// `repeated` has the positions whose effect was committed with more than one acknowledgement.
pub fn check_effects(repeated: &[i64]) {
    require!(repeated.is_empty(), "the positions {repeated:?} took effect twice");
}
