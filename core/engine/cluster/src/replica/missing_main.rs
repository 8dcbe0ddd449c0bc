//! Keeps a device from using an empty `main` that its token does not cover.
//!
//! Any other database must exist before it is used. That one exists implicitly, until its first
//! commit, which such a device would never receive.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_pages::MAIN;

use super::Replica;

impl Replica {
    /// Fails with `CONFIG_DATABASE_UNKNOWN` if `database` is such a `main`.
    pub(crate) fn check_not_missing_main(&self, database: &str) -> Result<()> {
        let is_covered = || self.own_token().is_none_or(|token| token.check_covers(MAIN).is_ok());
        if database != MAIN || is_covered() || self.store().state(MAIN).exists() {
            return Ok(());
        }
        let message = "this device has no database \"main\", because its token does not cover that: \
                       choose one that databases() lists, with database(name) or with the option \
                       database";
        Err(Error::new(ErrorCode::ConfigDatabaseUnknown, message))
    }
}
