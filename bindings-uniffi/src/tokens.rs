//! The calls that manage device tokens.

use std::time::Duration;

use crate::generated::{Rights, TokenInfo};
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};

#[uniffi::export]
impl NativeNode {
    /// Creates or replaces a token. `expires` is its lifetime in seconds.
    pub async fn issue_token(
        &self,
        name: String,
        rights: Rights,
        expires: Option<f64>,
        databases: Option<Vec<String>>,
    ) -> Result<String> {
        let node = self.node.clone();
        // The core refuses a lifetime of 0.
        let expires =
            expires.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default());
        detachable(async move { node.issue_token(&name, rights.into(), expires, databases).await })
            .await
    }

    /// Revokes a token.
    pub async fn revoke_token(&self, name: String) -> Result<()> {
        let node = self.node.clone();
        detachable(async move { node.revoke_token(&name).await }).await
    }

    /// Lists the tokens by name.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>> {
        let node = self.node.clone();
        let tokens = cancellable(async move { node.tokens().await }).await?;
        Ok(tokens.into_iter().map(Into::into).collect())
    }
}
