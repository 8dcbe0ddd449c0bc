//! Creates, drops, resumes and acknowledges feeds, and tells them about a load.

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::Connection;

use crate::exec::feed_pragmas::{Acknowledgement, Definition, FeedPragma, check_build, invalid};
use crate::exec::leases::Lease;
use crate::feeds::buffer::ScratchVfs;
use crate::feeds::recorder::Recorder;
use crate::feeds::schema::Schema;
use crate::feeds::store::{Feed, Origin, lost, unknown};

/// The outer error is a local failure. The inner one is the same on every replica, and means that
/// nothing was written.
pub(crate) type Outcome = Result<Result<()>>;

/// The named lock that the active consumer of the feed `name` holds.
pub fn lock_name(name: &str) -> String {
    format!("quorumlite:feed:{name}")
}

pub(super) fn run(
    conn: &Connection,
    pragma: FeedPragma<'_>,
    origin: Origin,
    vfs: ScratchVfs,
) -> Outcome {
    match pragma {
        FeedPragma::Create { name, definition, cluster_id } => {
            create(conn, name, definition, cluster_id, origin, vfs)
        }
        FeedPragma::Drop { name } => {
            let Some(feed) = Feed::find(conn, name)? else { return Ok(Err(unknown(name))) };
            feed.remove(conn).map(Ok)
        }
        FeedPragma::Resume { name, cluster_id } => {
            let Some(mut feed) = Feed::find(conn, name)? else { return Ok(Err(unknown(name))) };
            feed.cluster_id = cluster_id.to_owned();
            feed.update(conn).map(Ok)
        }
        FeedPragma::Acknowledge(acknowledgement) => acknowledge(conn, acknowledgement, false),
    }
}

fn create(
    conn: &Connection,
    name: &str,
    definition: Definition,
    cluster_id: &str,
    origin: Origin,
    vfs: ScratchVfs,
) -> Outcome {
    // A build without feeds never proposes this, but may replay the archived log of one with them.
    check_build()?;
    if let Some(feed) = Feed::find(conn, name)? {
        if feed.definition.is_equivalent(&definition) {
            return Ok(Ok(()));
        }
        let message = format!("the feed {name:?} exists with other options: drop it first");
        return Ok(Err(Error::config("CONFIG_FEED_EXISTS", message)));
    }
    let schema = Schema::load(conn)?;
    if let Some(table) = definition.tables.iter().find(|table| schema.table(table).is_none()) {
        return Ok(Err(invalid(format!(
            "no such table: {table}. A feed cannot list views, shadow tables or internal tables"
        ))));
    }
    let mut recorder = match Feed::allocate(conn, name, definition, cluster_id)? {
        Ok(feed) => Recorder::new(feed, vfs),
        Err(error) => return Ok(Err(error)),
    };
    if recorder.feed.definition.snapshot {
        recorder.snapshot(conn, &schema)?;
    }
    let Recorder { mut feed, mut buffer } = recorder;
    if !feed.has_room_for(&buffer) {
        return Ok(Err(invalid("the snapshot exceeds max_bytes: raise it, or list fewer tables")));
    }
    feed.insert(conn)?;
    feed.append(conn, &mut buffer, origin, true).map(Ok)
}

/// A speculative connection lacks the records of the transactions that ran on it before. So only
/// apply checks that the position exists, and deletes records.
pub(crate) fn acknowledge(
    conn: &Connection,
    acknowledgement: Acknowledgement<'_>,
    is_speculative: bool,
) -> Outcome {
    let Acknowledgement { name, position, token, once } = acknowledgement;
    let conflict = |reason: &str| {
        let message =
            format!("cannot acknowledge position {position} of the feed {name:?}: {reason}");
        Err(Error::new(ErrorKind::Conflict, "CONFLICT_FEED", message).with_retryable(false))
    };
    let Some(mut feed) = Feed::find(conn, name)? else { return Ok(Err(unknown(name))) };
    if feed.lost {
        return Ok(Err(lost(name)));
    }
    if position <= feed.acknowledged {
        if !once && feed.seal() {
            feed.update(conn)?;
        }
        return Ok(if once { conflict("it is already acknowledged") } else { Ok(()) });
    }
    if token.is_some() && token != Lease::load(conn, &lock_name(name))?.map(|lease| lease.token) {
        return Ok(conflict("this consumer is no longer the active one"));
    }
    if !is_speculative {
        if position > feed.position {
            return Ok(Err(invalid(format!(
                "the feed {name:?} has no position {position}: its newest is {}",
                feed.position
            ))));
        }
        feed.delete_records(conn, position)?;
    }
    feed.acknowledged = position;
    feed.seal();
    feed.update(conn).map(Ok)
}

/// Records in `new`, which has a copy of the feeds, that it replaces the database `old`.
pub(crate) fn record_load(old: &Connection, new: &Connection, origin: Origin) -> Result<()> {
    for feed in Feed::all(new)? {
        let mut recorder = Recorder::new(feed, None);
        recorder.replacement(&Schema::load(old)?, &Schema::load(new)?)?;
        recorder.feed.append(new, &mut recorder.buffer, origin, false)?;
    }
    Ok(())
}
