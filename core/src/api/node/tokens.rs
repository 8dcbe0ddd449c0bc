//! Issuing, listing and revoking device tokens. See `docs/devices.md`.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::token::{Rights, TokenInfo};

use super::Node;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::{Empty, IssueToken, body_of, to_micros};

impl Node {
    /// Returns a value for the option [`Config::token`](crate::Config::token), with which one
    /// device can replicate `databases`, and learns nothing about others. By default that is only
    /// the database that this node was opened with. In a name, `*` stands for any text, and never matches `main`. The
    /// cluster keeps only the token's hash, so it cannot be shown again.
    ///
    /// `name` has 1 to 64 characters from `a-z A-Z 0-9 . _ -`. If it exists, its token is replaced
    /// and the device keeps its outbox. `expires` is the lifetime from now; by default there is no
    /// limit. With `rights` set to [`Rights::Write`], the device may also change rows in any table.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for an invalid name, lifetime or list, or a node without a
    /// secret or certificates. Otherwise as [`Database::execute`](crate::Database::execute); after an unknown outcome, call it
    /// again.
    pub fn issue_token(
        &self,
        name: &str,
        rights: Rights,
        expires: Option<Duration>,
        databases: Option<Vec<String>>,
    ) -> impl Future<Output = Result<String>> + Send {
        let name = name.to_owned();
        let rights = rights.to_string();
        let databases = databases.unwrap_or_else(|| vec![self.backend.sql().database.to_string()]);
        let token = IssueToken { name, rights, expires_us: expires.map(to_micros), databases };
        boxed(async move { body_of!(Text, self.ask(Call::IssueToken(token), None).await?) })
    }

    /// Revokes the token `name`. No later write of the device is applied, and each member closes
    /// its connections when it applies the revocation. The device keeps the data that it has.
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
}
