//! [`StoredToken`]: the hash and the rights of a device token, stored in `_quorumlite_meta`.
//!
//! Like locks, tokens change through pseudo-pragmas, backup files omit them, and a load keeps them.
//! Unlike those of locks, these pragmas do not pass [`super::precheck`], so SQL cannot issue a token.

use std::collections::BTreeMap;

use prost::Message;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::token::{Device, Rights, TokenInfo};
use quorumlite_base::value::Value;
use rusqlite::Connection;
use rusqlite::types::Value as SqlValue;

use crate::exec::cursor::StatementOutcome;
use crate::feature_versions::DEVICES_FEATURE_VERSION;
use crate::runtime::error::Failure;
use crate::runtime::{context, internal};
use crate::state::{meta, outboxes};

const ISSUE: &str = "PRAGMA quorumlite_token_issue";
const REVOKE: &str = "PRAGMA quorumlite_token_revoke";
const ALL: &str = "_quorumlite_meta WHERE key >= 'token:' AND key < 'token;'";

/// All tokens, by name.
pub type StoredTokens = BTreeMap<String, StoredToken>;

/// A token that was issued and not revoked. It may have expired. Part of the replicated format.
#[derive(Clone, PartialEq, Message)]
pub struct StoredToken {
    /// See [`Device::id`].
    #[prost(uint64, tag = "1")]
    pub device_id: u64,
    #[prost(bytes = "vec", tag = "2")]
    key_hash: Vec<u8>,
    #[prost(bool, tag = "3")]
    may_write: bool,
    #[prost(sint64, tag = "4")]
    issued_us: i64,
    #[prost(sint64, optional, tag = "5")]
    pub expires_us: Option<i64>,
}

impl StoredToken {
    pub fn rights(&self) -> Rights {
        if self.may_write { Rights::Write } else { Rights::Read }
    }

    pub fn info(&self, name: &str) -> TokenInfo {
        let ms = |us: i64| (us / 1000).max(0).cast_unsigned();
        TokenInfo {
            name: name.to_owned(),
            rights: self.rights(),
            issued_at_ms: ms(self.issued_us),
            expires_at_ms: self.expires_us.map(ms),
        }
    }
}

/// Returns `stored` if it has this hash and is valid at `now_us`. Hashes are public, so the
/// comparison need not take constant time.
///
/// # Errors
/// `FORBIDDEN_TOKEN`.
pub fn valid<'a>(
    stored: Option<&'a StoredToken>,
    key_hash: &[u8],
    now_us: i64,
) -> Result<&'a StoredToken> {
    let problem = match stored.filter(|token| token.key_hash == key_hash) {
        None => "was revoked or replaced",
        Some(token) if token.expires_us.is_some_and(|end| end <= now_us) => "has expired",
        Some(token) => return Ok(token),
    };
    let message = format!("the token {problem}: open the device with a new one from issue_token()");
    Err(Error::new(ErrorKind::Forbidden, "FORBIDDEN_TOKEN", message))
}

/// Creates or replaces the token `name`, and returns the device's ID as its only value.
pub fn issue(name: &str, key_hash: &[u8], rights: Rights, lifetime_us: Option<i64>) -> Statement {
    let values: [Value; 4] =
        [name.into(), key_hash.to_vec().into(), rights.as_str().into(), lifetime_us.into()];
    Statement::new(ISSUE, values)
}

/// Deletes the token `name`.
pub fn revoke(name: &str) -> Statement {
    Statement::new(REVOKE, [Value::from(name)])
}

/// The name of the token that `statement` issues or revokes, and its other parameters.
pub(crate) fn parse(statement: &Statement) -> Option<(&str, &[Value])> {
    match (&*statement.sql, &statement.params) {
        (ISSUE | REVOKE, Params::Positional(values)) => {
            let (name, rest) = values.split_first()?;
            Some((name.as_str()?, rest))
        }
        _ => None,
    }
}

/// Runs `statement` if it comes from [`issue`] or [`revoke`]. It must be alone in its command.
pub(crate) fn run(
    conn: &Connection,
    statement: &Statement,
    index: u64,
    now_us: i64,
) -> Option<Result<StatementOutcome, Failure>> {
    let (name, values) = parse(statement)?;
    if context::with(|c| c.feature_version.get()) < DEVICES_FEATURE_VERSION {
        return None;
    }
    let earlier = match load(conn, name) {
        Ok(earlier) => earlier,
        Err(error) => return Some(Err(Failure::Node(error))),
    };
    let device_id = earlier.as_ref().map_or(index, |earlier| earlier.device_id);
    let done = match (&*statement.sql, values) {
        (ISSUE, [Value::Blob(key_hash), rights, lifetime_us]) => {
            let token = StoredToken {
                device_id,
                key_hash: key_hash.clone(),
                may_write: rights.as_str() == Some(Rights::Write.as_str()),
                issued_us: now_us,
                expires_us: lifetime_us.as_i64().map(|us| now_us.saturating_add(us)),
            };
            meta::put(conn, &key(name), token.encode_to_vec())
        }
        (REVOKE, []) if earlier.is_some() => {
            remove(conn, name).and_then(|()| outboxes::forget(conn, device_id))
        }
        (REVOKE, []) => {
            let message = format!("there is no token {name:?}: tokens() lists them");
            return Some(Err(Failure::Statement(Error::config("CONFIG_TOKEN_UNKNOWN", message))));
        }
        _ => return None,
    };
    let rows = Rows::new(vec!["device_id".to_owned()], vec![vec![device_id.cast_signed().into()]]);
    Some(done.map(|()| StatementOutcome { rows, ..Default::default() }).map_err(Failure::Node))
}

/// The error for a command of `device` if its token is no longer valid. The member that accepted
/// the command may have been behind.
pub(crate) fn refusal(conn: &Connection, device: &Device, now_us: i64) -> Result<Option<Error>> {
    let stored = load(conn, &device.name)?.filter(|token| token.may_write);
    Ok(valid(stored.as_ref(), &device.key_hash, now_us).err())
}

pub(crate) fn load(conn: &Connection, name: &str) -> Result<Option<StoredToken>> {
    meta::get(conn, &key(name))?.map(decode).transpose()
}

pub(crate) fn load_all(conn: &Connection) -> Result<StoredTokens> {
    let sql = format!("SELECT substr(key, 7), value FROM {ALL}");
    let rows: Vec<(String, SqlValue)> = internal::with(conn, &sql, |select| {
        select.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?.collect()
    })?;
    rows.into_iter().map(|(name, value)| Ok((name, decode(value)?))).collect()
}

pub(crate) fn revoke_all(conn: &Connection) -> Result<()> {
    load_all(conn)?.values().try_for_each(|token| outboxes::forget(conn, token.device_id))?;
    internal::run(conn, &format!("DELETE FROM {ALL}"))
}

fn remove(conn: &Connection, name: &str) -> Result<()> {
    let delete = "DELETE FROM _quorumlite_meta WHERE key = ?1";
    internal::with(conn, delete, |delete| delete.execute([key(name)])).map(drop)
}

fn decode(value: SqlValue) -> Result<StoredToken> {
    let token = match value {
        SqlValue::Blob(bytes) => StoredToken::decode(&bytes[..]).ok(),
        _ => None,
    };
    token.ok_or_else(|| meta::not_a_replica("the row of a token cannot be read"))
}

fn key(name: &str) -> String {
    format!("token:{name}")
}
