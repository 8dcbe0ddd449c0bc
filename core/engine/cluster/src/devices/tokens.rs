//! [`Tokens`]: issues, updates, lists and revokes device tokens.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::address::validate_node_id;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_base::token::{Rights, TokenInfo};
use quorumlite_system::Action;
use quorumlite_system::proto::{IssueToken, Patterns, UpdateToken};
use quorumlite_transport::{Credential, Local, Tls, Token};

use crate::codec::malformed;
use crate::replica::Replica;
use crate::routing::Caller;
use crate::writes::Writes;
use quorumlite_base::random::random_id;

const MAX_LIFETIME: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The most names and patterns in each list of a token, and their size in bytes.
const MAX_DATABASES: (usize, usize) = (256, 8 << 10);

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
        databases: Vec<String>,
        read_only: Vec<String>,
        deadline: Instant,
    ) -> Result<String> {
        check_name(name)?;
        check_patterns("databases", &databases)?;
        check_patterns("read_only", &read_only)?;
        if databases.is_empty() && read_only.is_empty() {
            return Err(Error::invalid("databases must have at least one name or pattern"));
        }
        if expires.is_some_and(|lifetime| lifetime.is_zero() || lifetime > MAX_LIFETIME) {
            return Err(Error::invalid(
                "expires, the token's lifetime, must be more than 0 and at most 100 years",
            ));
        }
        let Some(tls) = &self.tls else {
            return Err(Error::invalid(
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
        let key_hash = credential.key_hash().to_vec();
        let may_write = rights == Rights::Write;
        let token = IssueToken {
            name: name.to_owned(),
            key_hash,
            may_write,
            lifetime_us,
            databases: databases.clone(),
            read_only: read_only.clone(),
        };
        let result = self.execute(Action::IssueToken(token), deadline).await?;
        let id = result.rows.values().first().and_then(|row| row.first()?.as_i64());
        let device_id = id.ok_or_else(|| malformed("a device's ID"))?.cast_unsigned();
        credential.index = result.index;
        Ok(Token { credential, device_id, rights, databases, read_only, trust }.encode())
    }

    /// What is `None` stays as it is.
    pub async fn update(
        &self,
        name: &str,
        rights: Option<Rights>,
        databases: Option<Vec<String>>,
        read_only: Option<Vec<String>>,
        deadline: Instant,
    ) -> Result<()> {
        check_name(name)?;
        check_patterns("databases", databases.as_deref().unwrap_or_default())?;
        check_patterns("read_only", read_only.as_deref().unwrap_or_default())?;
        if rights.is_none() && databases.is_none() && read_only.is_none() {
            return Err(Error::invalid("to update a token, pass rights, databases or read_only"));
        }
        let update = UpdateToken {
            name: name.to_owned(),
            may_write: rights.map(|rights| rights == Rights::Write),
            databases: databases.map(|patterns| Patterns { patterns }),
            read_only: read_only.map(|patterns| Patterns { patterns }),
        };
        self.execute(Action::UpdateToken(update), deadline).await.map(drop)
    }

    pub async fn revoke(&self, name: &str, deadline: Instant) -> Result<()> {
        check_name(name)?;
        self.execute(Action::RevokeToken(name.to_owned()), deadline).await.map(drop)
    }

    /// Makes this device connect with the token `text`, unless it has a newer one.
    pub fn set(&self, text: &str) -> Result<()> {
        let use_in_tls = |token| self.tls.as_ref().map_or(Ok(()), |tls| tls.replace_token(token));
        if self.replica.identity.renew_token(text.parse()?, use_in_tls)?
            && let Some(uplink) = &self.replica.uplink
        {
            if let Some(connection) = uplink.connection() {
                connection.link.close();
            }
            uplink.wanted.notify_one();
        }
        Ok(())
    }

    /// The tokens in the local replica, by name.
    pub fn list(&self) -> Vec<TokenInfo> {
        let all = self.replica.consensus.system_database().watch_tokens();
        all.borrow().iter().map(|(name, token)| token.info(name)).collect()
    }

    async fn execute(&self, action: Action, deadline: Instant) -> Result<ExecuteResult> {
        let result = self
            .writes
            .command(action, Caller::default(), deadline)
            .await?
            .pop()
            .unwrap_or_default();
        self.replica.memory().session_index.fetch_max(result.index, Ordering::AcqRel);
        Ok(result)
    }
}

fn check_patterns(argument: &str, patterns: &[String]) -> Result<()> {
    if patterns.iter().any(String::is_empty) {
        return Err(Error::invalid(format!("{argument} must not contain an empty name")));
    }
    let bytes = patterns.iter().map(String::len).sum::<usize>();
    if patterns.len() > MAX_DATABASES.0 || bytes > MAX_DATABASES.1 {
        return Err(Error::invalid(format!(
            "{argument} may have 256 names or patterns, of 8 KiB in all: use a pattern such as \
             \"team/*\" for more"
        )));
    }
    Ok(())
}

/// The message omits the name, which may be a token by mistake.
fn check_name(name: &str) -> Result<()> {
    if validate_node_id(name).is_err() || name.starts_with('.') {
        return Err(Error::invalid(
            "a token's name must have 1 to 64 ASCII letters, digits, '_', '-' or '.', and not \
             begin with '.'",
        ));
    }
    Ok(())
}
