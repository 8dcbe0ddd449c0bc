//! The commands that change feeds, and their errors.

use prost::Message;
use quorumlite_base::changes::FeedOptions;
use quorumlite_base::error::ErrorCode;
use quorumlite_base::error::{Error, Result};

use crate::proto::command::Action;
use crate::proto::{Acknowledgement, CreateFeed, FeedDefinition, ResumeFeed};

const DEFAULT_MAX_BYTES: u64 = 1 << 30;
const MAX_NAME_BYTES: usize = 128;
/// Every commit is compared with all of them.
const MAX_PATTERNS: usize = 256;
const MAX_DEFINITION_BYTES: usize = 1 << 20;

/// The name by which the cluster knows the feed `name` of `database`. All other functions here take
/// that.
///
/// # Errors
/// `CONFIG_FEED_UNKNOWN` for a name that would lead to another database.
pub fn full_name(database: &str, name: &str) -> Result<String> {
    match database {
        _ if name.contains(':') => Err(unknown(name)),
        quorumlite_pages::MAIN => Ok(name.to_owned()),
        _ => Ok(format!("{database}:{name}")),
    }
}

/// The inverse of [`full_name`].
pub fn short_name(name: &str) -> &str {
    name.rsplit(':').next().unwrap_or(name)
}

/// The named lock that the active consumer of the feed `name` holds.
pub fn lock_name(name: &str) -> String {
    crate::leases::fit_name(format!("quorumlite:feed:{name}"))
}

/// Creates the feed with the short `name` in `database`. The cluster `cluster_id` sends its
/// webhook.
///
/// # Errors
/// `CONFIG_FEED` for an invalid name, list or size.
pub fn create(
    name: &str,
    database: &str,
    options: &FeedOptions,
    cluster_id: &str,
) -> Result<Action> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(invalid(format!(
            "a feed name must have 1 to {MAX_NAME_BYTES} ASCII letters, digits, '_', '-' or '.'"
        )));
    }
    if options.tables.as_ref().is_some_and(Vec::is_empty) {
        return Err(invalid("the list of tables is empty: omit it to include all tables"));
    }
    if options.max_bytes == Some(0) {
        return Err(invalid("max_bytes must be positive"));
    }
    let mut tables = options.tables.clone().unwrap_or_default();
    tables.sort_by_key(|table| table.to_ascii_lowercase());
    tables.dedup_by(|a, b| a.eq_ignore_ascii_case(b));
    let webhook = options.webhook.as_ref();
    let definition = FeedDefinition {
        database: database.to_owned(),
        databases: followed_databases(database, options)?,
        tables,
        snapshot: options.snapshot,
        max_bytes: options.max_bytes.unwrap_or(DEFAULT_MAX_BYTES),
        lossy: options.lossy,
        url: webhook.map(|webhook| webhook.url.clone()),
        credential: webhook.and_then(|webhook| webhook.credential.clone()),
        format: webhook.map_or("", |webhook| webhook.format.as_str()).to_owned(),
    };
    if definition.encoded_len() > MAX_DEFINITION_BYTES {
        return Err(invalid("the definition of the feed is larger than 1 MiB: shorten its lists"));
    }
    let name = full_name(database, name)?;
    let cluster_id = cluster_id.to_owned();
    Ok(Action::CreateFeed(CreateFeed { name, definition: Some(definition), cluster_id }))
}

/// See `FeedDefinition.databases`. The feed belongs to `owner`.
fn followed_databases(owner: &str, options: &FeedOptions) -> Result<Vec<String>> {
    let Some(mut patterns) = options.databases.clone() else { return Ok(Vec::new()) };
    if owner != quorumlite_pages::MAIN {
        return Err(invalid(format!(
            "a feed of the database {owner:?} cannot follow others: create it on the database \
             \"main\", or omit databases"
        )));
    }
    patterns.sort();
    patterns.dedup();
    if !(1..=MAX_PATTERNS).contains(&patterns.len()) || patterns.iter().any(String::is_empty) {
        return Err(invalid(format!(
            "databases must have 1 to {MAX_PATTERNS} names or patterns, such as \"users/*\""
        )));
    }
    Ok(patterns)
}

/// Drops a feed and its records.
pub fn drop(name: &str) -> Action {
    Action::DropFeed(name.to_owned())
}

/// Lets the cluster `cluster_id` send the feed's webhook.
pub fn resume(name: &str, cluster_id: &str) -> Action {
    Action::ResumeFeed(ResumeFeed { name: name.to_owned(), cluster_id: cluster_id.to_owned() })
}

/// Deletes the records up to `position`, and does nothing if they are already acknowledged. `token`
/// is that of the consumer's lock; a webhook has none. Even a repeated acknowledgement can advance
/// a webhook's `FeedState::sealed`.
pub fn acknowledge(name: &str, position: u64, token: Option<u64>) -> Action {
    Action::Acknowledge(Acknowledgement { name: name.to_owned(), position, token })
}

/// The error for a feed that does not exist.
pub fn unknown(name: &str) -> Error {
    let message = format!("there is no feed {name:?}: create it with create_feed()");
    Error::new(ErrorCode::ConfigFeedUnknown, message)
}

/// The error for a feed that has a gap.
pub fn lost(name: &str) -> Error {
    let message = format!(
        "the feed {name:?} is lost because its unacknowledged changes exceeded max_bytes, one of its \
         tables was renamed, or the changes of a commit could not be read. To start again, call \
         drop_feed(), and then create_feed() with a snapshot"
    );
    Error::new(ErrorCode::ConfigFeedLost, message)
}

/// The error for a commit that the feed `name` cannot take, for that `reason`. It is not final: a
/// copy of the commit may succeed after an acknowledgement.
pub fn full(name: &str, reason: &str) -> Error {
    let message = format!("the write was not applied, because the feed {name:?} {reason}");
    Error::new(ErrorCode::BusyFeedFull, message)
}

/// The error for a commit that may rename the table `from` of the feed `name` to one that it lacks.
pub fn would_miss(name: &str, from: &str, to: &str) -> Error {
    invalid(format!(
        "the write was not applied, because the feed {name:?} follows the table {from} by its \
         name, and would miss the changes to {to}, which seems to replace it: drop the feed first, \
         or if they are unrelated, drop {from} in a transaction of its own"
    ))
}

/// The error for wrong options or positions.
pub fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::ConfigFeed, message)
}

/// The error for an acknowledgement that must not take effect.
pub fn conflict(name: &str, position: u64, reason: &str) -> Error {
    let message = format!("cannot acknowledge position {position} of the feed {name:?}: {reason}");
    Error::new(ErrorCode::ConflictFeed, message).with_retryable(false)
}
