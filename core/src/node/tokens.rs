//! Issuing, listing and revoking device tokens. See `docs/devices.md`.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::token::{Rights, TokenInfo};

use super::Node;
use crate::backend::Route;
use crate::protocol::admin_call::Call;
use crate::protocol::reply::Body;
use crate::protocol::{Empty, IssueToken, to_micros, unexpected};

impl Node {
    /// Returns a token for [`Config::token`](crate::Config::token), with which one device can
    /// replicate `databases`, and learns nothing about others. The default is this handle's database. In a
    /// name, `*` stands for any text, and never matches `main`. The cluster keeps only the token's hash, so it
    /// cannot be shown again.
    ///
    /// `name` has 1 to 64 characters from `a-z A-Z 0-9 . _ -`. If it exists, its token is replaced and
    /// the device keeps its outbox. `expires` is the lifetime from now; `None` means no limit.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for an invalid name, lifetime or list, or a node without a secret or
    /// certificates. Otherwise as [`Node::execute`]; after an unknown outcome, call it again.
    pub fn issue_token(
        &self,
        name: &str,
        rights: Rights,
        expires: Option<Duration>,
        databases: Option<Vec<String>>,
    ) -> impl Future<Output = Result<String>> + Send {
        let name = name.to_owned();
        let databases = databases.unwrap_or_else(|| vec![self.backend.sql().database.to_string()]);
        boxed(async move {
            match self.backend.route() {
                Route::Local(node) => {
                    node.core()?
                        .tokens
                        .issue(&name, rights, expires, databases, node.deadline(None))
                        .await
                }
                Route::Remote(node) => {
                    let (rights, expires_us) = (rights.to_string(), expires.map(to_micros));
                    let call = Call::IssueToken(IssueToken { name, rights, expires_us, databases });
                    match node.call_once(call.into(), None).await? {
                        Some(Body::Text(token)) => Ok(token),
                        _ => Err(unexpected()),
                    }
                }
            }
        })
    }

    /// Revokes the token `name`. No later write of the device is applied, and each member closes its
    /// connections when it applies the revocation. The device keeps the data that it has.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if there is no such token. Otherwise as [`Node::execute`].
    pub fn revoke_token(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let name = name.to_owned();
        boxed(async move {
            match self.backend.route() {
                Route::Local(node) => node.core()?.tokens.revoke(&name, node.deadline(None)).await,
                Route::Remote(node) => {
                    node.call_once(Call::RevokeToken(name).into(), None).await.map(drop)
                }
            }
        })
    }

    /// Lists the tokens by name, including expired ones. The answer is as fresh as this handle's reads.
    ///
    /// # Errors
    /// As [`Node::query`].
    pub fn tokens(&self) -> impl Future<Output = Result<Vec<TokenInfo>>> + Send {
        boxed(async move {
            match self.backend.route() {
                Route::Local(node) => {
                    self.backend.catch_up_at(None).await?;
                    Ok(node.core()?.tokens.list())
                }
                Route::Remote(node) => match node.ask(Call::Tokens(Empty {}).into(), None).await? {
                    Some(Body::Records(tokens)) => tokens.parse(),
                    _ => Err(unexpected()),
                },
            }
        })
    }
}
