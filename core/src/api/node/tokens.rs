//! Issuing, listing and revoking device tokens, and a device's use of its own. See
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
use crate::ipc::protocol::{Empty, IssueToken, body_of, to_micros};

impl Node {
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
