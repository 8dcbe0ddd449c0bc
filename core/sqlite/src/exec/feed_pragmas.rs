//! Builds and parses the pseudo-pragmas of change feeds, which [`crate::feeds`] runs. Part of the
//! replicated format.

use prost::Message;
use quorumlite_base::changes::FeedOptions;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;

use crate::sql::after_blanks;

const PREFIX: &str = "PRAGMA quorumlite_feed_";

const DEFAULT_MAX_BYTES: u64 = 1 << 30;
const MAX_NAME_BYTES: usize = 128;
/// Keeps a feed's row far below SQLite's size limit.
const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// The stored form of [`FeedOptions`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Definition {
    /// Sorted, ignoring case. Empty for all tables.
    #[prost(string, repeated, tag = "1")]
    pub tables: Vec<String>,
    #[prost(bool, tag = "2")]
    pub snapshot: bool,
    #[prost(uint64, tag = "3")]
    pub max_bytes: u64,
    #[prost(string, optional, tag = "4")]
    pub url: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub credential: Option<String>,
    #[prost(string, tag = "6")]
    pub format: String,
}

impl Definition {
    pub(crate) fn includes(&self, table: &str) -> bool {
        self.tables.is_empty() || self.tables.iter().any(|name| name.eq_ignore_ascii_case(table))
    }

    /// Equality that ignores the case of table names.
    pub(crate) fn is_equivalent(&self, other: &Definition) -> bool {
        let [this, other] = [self, other].map(|definition| {
            let tables = definition.tables.iter().map(|name| name.to_ascii_lowercase()).collect();
            Definition { tables, ..definition.clone() }
        });
        this == other
    }
}

pub(crate) enum FeedPragma<'a> {
    Create { name: &'a str, definition: Definition, cluster_id: &'a str },
    Drop { name: &'a str },
    Resume { name: &'a str, cluster_id: &'a str },
    Acknowledge(Acknowledgement<'a>),
}

#[derive(Clone, Copy)]
pub(crate) struct Acknowledgement<'a> {
    pub name: &'a str,
    pub position: u64,
    /// The fencing token of the consumer's lock.
    pub token: Option<u64>,
    /// It fails if the position is already acknowledged.
    pub once: bool,
}

impl<'a> FeedPragma<'a> {
    /// `None` for other and malformed statements, which go to SQLite.
    pub(crate) fn parse(statement: &'a Statement) -> Option<Self> {
        use Value::{Blob, Integer, Text};
        // Tracing libraries add comments to the statements of an ORM.
        let verb = after_blanks(&statement.sql).strip_prefix(PREFIX)?;
        let values: &[Value] = match &statement.params {
            _ if statement.size() > MAX_STATEMENT_BYTES => return None,
            Params::Positional(values) => values,
            Params::Named(values) if values.is_empty() => &[],
            Params::Named(_) => return None,
        };
        Some(match (verb, values) {
            ("create", [Text(name), Blob(definition), Text(cluster_id)]) => {
                let definition = Definition::decode(&definition[..]).ok()?;
                FeedPragma::Create { name, definition, cluster_id }
            }
            ("drop", [Text(name)]) => FeedPragma::Drop { name },
            ("resume", [Text(name), Text(cluster_id)]) => FeedPragma::Resume { name, cluster_id },
            ("ack", [Text(name), Integer(position), token]) => {
                let position = position.cast_unsigned();
                let token = token.as_i64().map(i64::cast_unsigned);
                FeedPragma::Acknowledge(Acknowledgement { name, position, token, once: false })
            }
            (_, []) => {
                let (value, rest) = verb.strip_prefix("ack_once = '")?.split_once('\'')?;
                let mut fields = after_blanks(rest).is_empty().then_some(value)?.splitn(3, ' ');
                let position = fields.next()?.parse().ok()?;
                let token = Some(fields.next()?.parse().ok()?);
                let name = fields.next()?;
                FeedPragma::Acknowledge(Acknowledgement { name, position, token, once: true })
            }
            _ => return None,
        })
    }
}

pub(crate) fn is_acknowledgement(statement: &Statement) -> bool {
    matches!(FeedPragma::parse(statement), Some(FeedPragma::Acknowledge(_)))
}

/// Creates a feed whose webhook is sent by the cluster `cluster_id`. Like [`drop`] and [`resume`],
/// it must be the only statement of its command.
///
/// # Errors
/// `CONFIG_FEED` for an invalid name, table list or size; `CONFIG_FEATURE` in a build without feeds.
pub fn create(name: &str, options: &FeedOptions, cluster_id: &str) -> Result<Statement> {
    check_build()?;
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
    let definition = Definition {
        tables,
        snapshot: options.snapshot,
        max_bytes: options.max_bytes.unwrap_or(DEFAULT_MAX_BYTES),
        url: webhook.map(|webhook| webhook.url.clone()),
        credential: webhook.and_then(|webhook| webhook.credential.clone()),
        format: webhook.map_or("", |webhook| webhook.format.as_str()).to_owned(),
    };
    let values = vec![name.into(), definition.encode_to_vec().into(), cluster_id.into()];
    let statement = pragma("create", values);
    if statement.size() > MAX_STATEMENT_BYTES {
        return Err(invalid("the definition of the feed is larger than 1 MiB"));
    }
    Ok(statement)
}

/// Drops a feed and its records.
pub fn drop(name: &str) -> Statement {
    pragma("drop", vec![name.into()])
}

/// Lets the cluster `cluster_id` send the feed's webhook.
pub fn resume(name: &str, cluster_id: &str) -> Statement {
    pragma("resume", vec![name.into(), cluster_id.into()])
}

/// Deletes the records up to `position`, and does nothing if they are already acknowledged. `token`
/// is that of the consumer's lock; a webhook has none. Even a repeated acknowledgement can advance
/// a webhook's `FeedState::sealed`.
pub fn acknowledge(name: &str, position: u64, token: Option<u64>) -> Statement {
    let token = token.map(u64::cast_signed);
    pragma("ack", vec![name.into(), position.cast_signed().into(), token.into()])
}

/// As [`acknowledge`], but has no parameters and fails if `position` is already acknowledged.
pub fn acknowledge_once(name: &str, position: u64, token: u64) -> Statement {
    pragma(&format!("ack_once = '{position} {token} {name}'"), Vec::new())
}

fn pragma(verb: &str, values: Vec<Value>) -> Statement {
    Statement::new(format!("{PREFIX}{verb}"), Params::Positional(values))
}

/// Fails with `CONFIG_FEATURE` if SQLite has no pre-update hook.
pub(crate) fn check_build() -> Result<()> {
    if cfg!(preupdate_hook) {
        return Ok(());
    }
    let message = "this build cannot record change feeds: enable the cargo feature `feeds`";
    Err(Error::config("CONFIG_FEATURE", message))
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::config("CONFIG_FEED", message)
}
