//! The hashes and the rights of device tokens.
//!
//! A name stands for one device, also after its token is revoked. So the cluster still knows which
//! writes of its outbox it has applied when a token of that name is issued again.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::{Rights, TokenInfo};
use quorumlite_pages::names::{matches, matches_any};

use super::outboxes;
pub use crate::proto::StoredToken;
use crate::proto::{IssueToken, UpdateToken};
use crate::storage::rows::{Rows, Table};

/// All tokens, by name.
pub type StoredTokens = BTreeMap<String, StoredToken>;

impl StoredToken {
    pub fn rights(&self) -> Rights {
        if self.may_write { Rights::Write } else { Rights::Read }
    }

    pub fn info(&self, name: &str) -> TokenInfo {
        let ms = |us: i64| (us / 1000).max(0).cast_unsigned();
        let last_seen = self.last_seen.as_ref();
        let sighting = last_seen.and_then(|stored| stored.sighting.as_ref());
        TokenInfo {
            last_seen_at_ms: last_seen.map(|stored| ms(stored.seen_us())),
            lag: sighting.map(|sighting| sighting.lag),
            label: sighting.and_then(|sighting| sighting.label.clone()),
            name: name.to_owned(),
            rights: self.rights(),
            issued_at_ms: ms(self.issued_us),
            expires_at_ms: self.expires_us.map(ms),
            databases: self.databases.clone(),
            read_only: self.read_only.clone(),
        }
    }

    /// The names and patterns of all databases that the device copies.
    pub fn patterns(&self) -> Vec<String> {
        [&self.databases[..], &self.read_only].concat()
    }

    /// # Errors
    /// `FORBIDDEN_DATABASE`, which does not tell whether the database `name` exists.
    pub fn check_covers(&self, name: &str) -> Result<()> {
        if matches_any(&self.databases, name) || matches_any(&self.read_only, name) {
            return Ok(());
        }
        let message =
            "this device's token does not cover that database: add it with update_token()";
        Err(Error::new(ErrorCode::ForbiddenDatabase, message))
    }

    /// Where both lists select the database `name`, the device may write only if an entry of
    /// `databases` is narrower than all those of `read_only`.
    ///
    /// # Errors
    /// `FORBIDDEN_RIGHTS`; as [`StoredToken::check_covers`].
    pub fn check_writes(&self, name: &str) -> Result<()> {
        self.check_covers(name)?;
        let selects = |pattern: &&String| matches(pattern, name);
        let prevails = |writable: &String| {
            self.read_only.iter().filter(selects).all(|other| is_narrower(writable, other))
        };
        if self.may_write && self.databases.iter().filter(selects).any(prevails) {
            return Ok(());
        }
        let message = "this device's token only allows reading that database: give it the rights \
                       \"write\" for it with update_token()";
        Err(Error::new(ErrorCode::ForbiddenRights, message))
    }
}

/// Whether `other` selects all that `pattern` does, and more. Taken as a name, the `*` of one
/// pattern is matched only by a `*` of the other.
fn is_narrower(pattern: &str, other: &str) -> bool {
    matches(other, pattern) && !matches(pattern, other)
}

/// Returns `stored` if it has this hash and is valid at `now_us`. A hash does not reveal its key,
/// so the comparison need not take constant time.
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
    Err(Error::new(ErrorCode::ForbiddenToken, message))
}

/// Stores a token at the log `index` and time, and returns the ID of its device.
pub(crate) fn issue(
    rows: &Rows,
    all: &mut StoredTokens,
    IssueToken { name, key_hash, may_write, lifetime_us, databases, read_only }: IssueToken,
    (index, issued_us): (u64, i64),
) -> Result<u64> {
    let revoked = Table::RevokedDevices.named(&name);
    let device_id = match (all.get(&name), rows.get(&revoked)?) {
        (Some(earlier), _) => earlier.device_id,
        (None, Some(device_id)) => {
            rows.delete(revoked);
            device_id
        }
        (None, None) => index,
    };
    let expires_us = lifetime_us.map(|us| issued_us.saturating_add(us));
    let token = StoredToken {
        device_id,
        key_hash,
        may_write,
        issued_us,
        expires_us,
        databases,
        changed_index: index,
        read_only,
        last_seen: all.get(&name).and_then(|earlier| earlier.last_seen.clone()),
    };
    rows.put(Table::Tokens.named(&name), &token);
    all.insert(name, token);
    Ok(device_id)
}

/// Changes what a token allows from the log `index` on.
///
/// # Errors
/// `CONFIG_INVALID`.
pub(crate) fn update(
    rows: &Rows,
    all: &mut StoredTokens,
    UpdateToken { name, may_write, databases, read_only }: UpdateToken,
    index: u64,
) -> Result<()> {
    let token = all.get_mut(&name).ok_or_else(|| unknown(&name))?;
    token.may_write = may_write.unwrap_or(token.may_write);
    if let Some(databases) = databases {
        token.databases = databases.patterns;
    }
    if let Some(read_only) = read_only {
        token.read_only = read_only.patterns;
    }
    token.changed_index = index;
    rows.put(Table::Tokens.named(&name), token);
    Ok(())
}

fn unknown(name: &str) -> Error {
    Error::invalid(format!("there is no token {name:?}: tokens() lists them"))
}

/// Unless the cluster `keeps_device`, a later token of this name is another device's.
///
/// # Errors
/// `CONFIG_INVALID`.
pub(crate) fn revoke(
    rows: &Rows,
    all: &mut StoredTokens,
    name: &str,
    keeps_device: bool,
) -> Result<()> {
    let token = all.remove(name).ok_or_else(|| unknown(name))?;
    rows.delete(Table::Tokens.named(name));
    if keeps_device {
        rows.put(Table::RevokedDevices.named(name), &token.device_id);
    } else {
        outboxes::forget(rows, token.device_id);
    }
    Ok(())
}

/// Removes the name of a `database` that is dropped at the log `index`. Another tenant may get that
/// name.
pub(crate) fn forget_database(rows: &Rows, all: &mut StoredTokens, database: &str, index: u64) {
    for (name, token) in all {
        let mut removed = token.databases.extract_if(.., |name| name == database).count();
        // An exception to a pattern stays, or a later database of this name would be writable.
        if !matches_any(&token.databases, database) {
            removed += token.read_only.extract_if(.., |name| name == database).count();
        }
        if removed > 0 {
            token.changed_index = index;
            rows.put(Table::Tokens.named(name), token);
        }
    }
}
