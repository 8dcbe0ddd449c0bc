//! Issuing, updating, listing and revoking device tokens, and a device's use of its own. See
//! `docs/concepts/devices.md`.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::token::{Rights, TokenInfo};
use quorumlite_cluster::{check_no_pending_writes, sign_out};

use super::Node;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::{Empty, IssueToken, TokenPatterns, UpdateToken, body_of, to_micros};

impl Node {
    /// As [`Node::issue_token_with`], with the same rights for all databases.
    ///
    /// # Errors
    /// As [`Node::issue_token_with`].
    pub fn issue_token(
        &self,
        name: &str,
        rights: Rights,
        expires: Option<Duration>,
        databases: Option<Vec<String>>,
    ) -> impl Future<Output = Result<String>> + Send {
        self.issue_token_with(name, rights, expires, databases, None)
    }

    /// Returns a value for the option [`Config::token`](crate::Config::token), with which one
    /// device can replicate `databases`, and learns nothing about others. By default that is only
    /// the database that this node was opened with. In a name, `*` stands for any text, and never matches `main`. The
    /// cluster keeps only the token's hash, so it cannot be shown again.
    ///
    /// `name` has 1 to 64 characters from `a-z A-Z 0-9 . _ -`. It stands for one user on one
    /// device, also after it is revoked. If it exists, its token is replaced
    /// and the device keeps its data and its outbox. `expires` is the lifetime from now; by default there is no
    /// limit. With `rights` set to [`Rights::Write`], the device may also change rows in any table.
    ///
    /// `read_only` names further databases, which the device only reads. It needs `databases`.
    /// Where the two overlap, the narrower entry decides, and `read_only` if neither is narrower.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for an invalid name, lifetime or list, or a node without a
    /// secret or certificates. Otherwise as [`Database::execute`](crate::Database::execute); after an unknown outcome, call it
    /// again.
    pub fn issue_token_with(
        &self,
        name: &str,
        rights: Rights,
        expires: Option<Duration>,
        databases: Option<Vec<String>>,
        read_only: Option<Vec<String>>,
    ) -> impl Future<Output = Result<String>> + Send {
        let name = name.to_owned();
        let rights = rights.to_string();
        let read_only = read_only.unwrap_or_default();
        boxed(async move {
            // The default would add a database that the caller may not expect.
            if databases.is_none() && !read_only.is_empty() {
                return Err(Error::invalid(
                    "with read_only, also pass databases, which may be empty",
                ));
            }
            let databases =
                databases.unwrap_or_else(|| vec![self.backend.sql().database.to_string()]);
            let expires_us = expires.map(to_micros);
            let token = IssueToken { name, rights, expires_us, databases, read_only };
            let call = if token.read_only.is_empty() {
                Call::IssueToken(token)
            } else {
                Call::IssueTokenWithReadOnly(token)
            };
            body_of!(Text, self.ask(call, None).await?)
        })
    }

    /// Changes what the token `name` allows, while its text and its lifetime stay. Each of
    /// `rights`, `databases` and `read_only` that you pass replaces the one that the token has, and
    /// a list may be empty.
    ///
    /// The cluster applies this to every later write. The device follows as soon as it is connected:
    /// it copies the databases that it has gained, and deletes those that it has lost. Its pending
    /// writes that the token no longer allows are rejected, and kept.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if there is no such token, a list is invalid, or nothing is
    /// passed. Otherwise as [`Database::execute`](crate::Database::execute).
    pub fn update_token(
        &self,
        name: &str,
        rights: Option<Rights>,
        databases: Option<Vec<String>>,
        read_only: Option<Vec<String>>,
    ) -> impl Future<Output = Result<()>> + Send {
        let call = Call::UpdateToken(UpdateToken {
            name: name.to_owned(),
            rights: rights.map(|rights| rights.to_string()),
            databases: databases.map(|patterns| TokenPatterns { patterns }),
            read_only: read_only.map(|patterns| TokenPatterns { patterns }),
        });
        boxed(async move { self.ask(call, None).await.map(drop) })
    }

    /// Revokes the token `name`. No later write of the device is applied, and each member closes
    /// its connections when it applies the revocation. The device keeps the data that it has,
    /// and sends its pending writes if it gets another token of this name.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if there is no such token. Otherwise as [`Database::execute`](crate::Database::execute).
    pub fn revoke_token(&self, name: &str) -> impl Future<Output = Result<()>> + Send {
        let call = Call::RevokeToken(name.to_owned());
        boxed(async move { self.ask(call, None).await.map(drop) })
    }

    /// Lists the tokens by name, including expired ones. The answer is as fresh as this handle's
    /// reads.
    ///
    /// # Errors
    /// As [`Database::query`](crate::Database::query).
    pub fn tokens(&self) -> impl Future<Output = Result<Vec<TokenInfo>>> + Send {
        boxed(async move {
            self.backend.catch_up_at(None).await?;
            body_of!(Records, self.ask(Call::Tokens(Empty {}), None).await?)?.parse()
        })
    }

    /// Gives this device a renewed token, without closing the node. It keeps its data and its
    /// outbox, and connects again in the background. A token that is older than the present one is
    /// ignored. The token is not stored, so pass it to the next `open` too.
    ///
    /// # Errors
    /// `Config` if the token has another name (`CONFIG_TOKEN_NAME`), is damaged, or if the node was
    /// opened without one (`CONFIG_INVALID`). `Forbidden` if it is of another cluster.
    pub fn set_token(&self, token: &str) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::SetToken(token.to_owned()), None)
    }

    /// Closes this dial-out replica, and removes its databases and its outbox from the device. No
    /// copy is kept. The directory can then be opened with any token. It fails while writes are
    /// pending or rejected, unless `discard_pending` is set. The token stays valid until it is revoked.
    ///
    /// # Errors
    /// `Config` if writes are pending or rejected (`CONFIG_PENDING_WRITES`), if the node has other handles or
    /// connections (`CONFIG_IN_USE`), or if it is no dial-out replica (`CONFIG_INVALID`). The node
    /// stays open then.
    pub fn sign_out(&self, discard_pending: bool) -> impl Future<Output = Result<()>> + Send {
        boxed(async move {
            self.backend.check_open()?;
            if !self.backend.is_dial_out() {
                let message = "sign_out is only for dial-out replicas: a member calls leave";
                return Err(Error::invalid(message));
            }
            let core = self.backend.local().map(|node| node.core()).transpose()?;
            let core = core.filter(|core| core.handles() <= 1).ok_or_else(|| {
                let message = "the node has other handles, connections or processes: close them \
                               before you sign out";
                Error::new(ErrorCode::ConfigInUse, message)
            })?;
            if !discard_pending {
                let (pending, rejected) = core.outbox.counts().await?;
                check_no_pending_writes(pending, rejected)?;
            }
            let dir = self.backend.sql().pool.mount().dir().to_owned();
            self.close().await?;
            blocking(move || sign_out(&dir, discard_pending)).await
        })
    }
}
