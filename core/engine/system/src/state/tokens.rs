//! The hashes and the rights of device tokens.
//!
//! A name stands for one device, also after its token is revoked. So the cluster still knows which
//! writes of its outbox it has applied when a token of that name is issued again.

use std::collections::BTreeMap;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::{Rights, TokenInfo};

use super::outboxes;
use crate::proto::IssueToken;
pub use crate::proto::StoredToken;
use crate::storage::rows::{Rows, Table};

/// All tokens, by name.
pub type StoredTokens = BTreeMap<String, StoredToken>;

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
            databases: self.databases.clone(),
        }
    }

    /// # Errors
    /// `FORBIDDEN_DATABASE`, which does not tell whether the database `name` exists.
    pub fn check_covers(&self, name: &str) -> Result<()> {
        let message = "this device's token does not cover that database: issue one that names it";
        let refusal = || Error::new(ErrorCode::ForbiddenDatabase, message);
        quorumlite_pages::names::matches_any(&self.databases, name)
            .then_some(())
            .ok_or_else(refusal)
    }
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
    IssueToken { name, key_hash, may_write, lifetime_us, databases }: IssueToken,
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
    };
    rows.put(Table::Tokens.named(&name), &token);
    all.insert(name, token);
    Ok(device_id)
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
    let token = all.remove(name).ok_or_else(|| {
        let message = format!("there is no token {name:?}: tokens() lists them");
        Error::invalid(message)
    })?;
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
        if token.databases.extract_if(.., |name| name == database).count() > 0 {
            token.changed_index = index;
            rows.put(Table::Tokens.named(name), token);
        }
    }
}
