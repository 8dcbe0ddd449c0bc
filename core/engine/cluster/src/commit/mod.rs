//! Takes a commit from the holder of a write lock into the log.
//!
//! On the writer's node, the [`committer`] queues the commit, and sends the commits that wait
//! together to the leader as one [`group`]. [`delivery`] says what has become of that, if the
//! answer is a refusal or is lost.
//!
//! On the leader, the [`decider`] checks the group and appends it, with the [`records`] of feeds.
//! It also appends the [`commands`] that change locks, tokens and feeds. The [`gates`] keep the
//! state on which it has decided from changing meanwhile.

mod commands;
mod committer;
mod confirmation;
mod decider;
mod delivery;
pub(crate) mod gates;
mod group;
mod receipts;
mod records;
mod size_limits;

use std::time::Duration;

use quorumlite_pages::store::CHUNK_RETENTION;

pub(crate) use self::committer::{Committer, commit_timeout};
pub(crate) use self::confirmation::not_confirmed;
pub(crate) use self::decider::Decider;
pub use self::receipts::{load_receipt, transaction_receipt};
pub(crate) use self::size_limits::check_space;

/// A commit is refused if its last chunk is older. The replicas keep chunks for twice as long.
const UPLOAD_TIME: Duration = Duration::from_secs(CHUNK_RETENTION.as_secs() / 2);
