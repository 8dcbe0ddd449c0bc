//! [`Tokens`]: issues, lists and revokes device tokens.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::address::validate_node_id;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::token::{Rights, TokenInfo};
use quorumlite_sqlite::{DEVICES_FEATURE_VERSION, tokens};
use quorumlite_transport::{Credential, Local, Tls, Token};

use crate::consensus::codec::malformed;
use crate::random::random_id;
use crate::replica::Replica;
use crate::routing::writes::Writes;

const MAX_LIFETIME: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Manages the cluster's tokens. `Node` documents the calls.
pub struct Tokens {
    pub(crate) replica: Arc<Replica>,
    pub(crate) writes: Arc<Writes>,
    pub(crate) tls: Option<Arc<Tls>>,
}

impl Tokens {
    /// Returns the token's text. Its key never leaves this function in another form.
    pub async fn issue(
        &self,
        name: &str,
        rights: Rights,
        expires: Option<Duration>,
        deadline: Instant,
    ) -> Result<String> {
        check_name(name)?;
        if expires.is_some_and(|lifetime| lifetime.is_zero() || lifetime > MAX_LIFETIME) {
            return Err(invalid(
                "expires, the token's lifetime, must be more than 0 and at most 100 years",
            ));
        }
        let Some(tls) = &self.tls else {
            return Err(invalid(
                "tokens need TLS: open the members with listen, and a secret or certificates",
            ));
        };
        let trust = tls.trust()?;
        let mut credential = Credential {
            name: name.to_owned(),
            key: [random_id()?, random_id()?].concat(),
            cluster_id: self.replica.identity.cluster_id().unwrap_or_default().to_vec(),
            index: 0,
        };
        let lifetime_us = expires.map(|lifetime| lifetime.as_micros() as i64);
        let statement = tokens::issue(name, &credential.key_hash(), rights, lifetime_us);
        let result = self.execute(statement, deadline).await?;
        let id = result.rows.values().first().and_then(|row| row.first()?.as_i64());
        let device_id = id.ok_or_else(|| malformed("a device's ID"))?.cast_unsigned();
        credential.index = result.index;
        Ok(Token { credential, device_id, rights, trust }.encode())
    }

    pub async fn revoke(&self, name: &str, deadline: Instant) -> Result<()> {
        check_name(name)?;
        self.execute(tokens::revoke(name), deadline).await.map(drop)
    }

    /// The tokens in the local replica, by name.
    pub fn list(&self) -> Vec<TokenInfo> {
        let all = self.replica.consensus.database().watch_tokens();
        all.borrow().iter().map(|(name, token)| token.info(name)).collect()
    }

    async fn execute(&self, statement: Statement, deadline: Instant) -> Result<ExecuteResult> {
        let version = self.replica.consensus.database().feature_version().load(Ordering::Acquire);
        if version < DEVICES_FEATURE_VERSION {
            let message = format!(
                "tokens need feature version {DEVICES_FEATURE_VERSION}, but the cluster is at \
                 {version}: upgrade all of its members"
            );
            return Err(Error::config("CONFIG_FEATURE", message));
        }
        let result =
            self.writes.execute_privileged(statement, deadline).await?.pop().unwrap_or_default();
        self.replica.session_index.fetch_max(result.index, Ordering::AcqRel);
        Ok(result)
    }
}

/// The message omits the name, which may be a token by mistake.
fn check_name(name: &str) -> Result<()> {
    if validate_node_id(name).is_err() || name.starts_with('.') {
        return Err(invalid(
            "a token's name must have 1 to 64 ASCII letters, digits, '_', '-' or '.', and not begin with '.'",
        ));
    }
    Ok(())
}

fn invalid(message: &str) -> Error {
    Error::config("CONFIG_TOKEN", message)
}
