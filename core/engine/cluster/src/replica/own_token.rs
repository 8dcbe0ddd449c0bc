//! What a device knows about the rights of its own token.
//!
//! The token's text has those with which it was issued. Each view has the later ones, and is stored
//! together with the databases that they select.

use quorumlite_base::error::Result;
use quorumlite_base::token::Rights;
use quorumlite_system::tokens::StoredToken;

use super::Replica;

impl Replica {
    /// The latest rights and databases that this device has learnt. `None` without a token.
    pub fn own_token(&self) -> Option<StoredToken> {
        let issued = self.identity.token()?;
        let key_hash = issued.credential.key_hash();
        let learnt = self.consensus.system_database().view_token();
        Some(learnt.filter(|learnt| learnt.key_hash == key_hash).unwrap_or_else(|| StoredToken {
            may_write: issued.rights == Rights::Write,
            databases: issued.databases.clone(),
            read_only: issued.read_only.clone(),
            ..StoredToken::default()
        }))
    }

    /// The names and patterns of the databases that this device copies. `None` without a token.
    pub(crate) fn token_patterns(&self) -> Option<Vec<String>> {
        self.own_token().map(|token| token.patterns())
    }

    /// Fails if this is a device that, as far as it knows, may not change `database`.
    pub(crate) fn check_token_writes(&self, database: &str) -> Result<()> {
        self.own_token().map_or(Ok(()), |token| token.check_writes(database))
    }
}
