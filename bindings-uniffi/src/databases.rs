//! The calls that choose a database.

use std::sync::Arc;

use crate::node::NativeNode;
use crate::operation::{Result, cancellable};

#[uniffi::export]
impl NativeNode {
    /// A handle on a database. It does not keep this one open.
    pub async fn database(&self, name: String) -> Result<Arc<NativeNode>> {
        let node = self.node.clone();
        let database = cancellable(async move { node.database(&name).await }).await?;
        Ok(NativeNode::borrowed(database.node()))
    }

    /// The name of this handle's database.
    pub fn name(&self) -> String {
        self.node.name().to_owned()
    }
}
