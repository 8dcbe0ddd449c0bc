//! [`NativeConnection`]: a session whose calls block the calling thread, for drivers on the JVM.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorumlite::driver::{self, SharedNode};
use quorumlite::{ConnectionSetting, Consistency, Error, ErrorCode, Node, Session, SessionOptions};
use quorumlite_ffi::SqlHandle;

use crate::node::{NativeNode, install_http};
use crate::operation::{Result, detachable};
use crate::runtime::{is_exiting, runtime};
use crate::targets::Registration;

/// The native handle of a blocking connection, whose statements are direct calls. Dropping it
/// rolls back any open transaction and releases the node.
#[derive(uniffi::Object)]
pub struct NativeConnection {
    node: Node,
    session: Session,
    consistency: Option<Consistency>,
    registration: Registration,
    /// `None` on the application's own node, and after closing.
    share: Mutex<Option<SharedNode>>,
}

/// How another copy of SQLite opens the node's database.
#[derive(uniffi::Record)]
pub struct DatabaseFile {
    /// The file.
    pub path: String,
    /// The statement to run first.
    pub pragma: String,
}

/// Connects to the node of a directory or `quorumlite:` URL, and opens it if necessary. Blocks.
///
/// # Errors
/// `Config` for an invalid URL or setting, and those of the core's `Node::open`.
#[uniffi::export]
pub fn open_connection(
    url: String,
    settings: HashMap<String, bool>,
) -> Result<Arc<NativeConnection>> {
    install_http();
    let (config, options) = driver::connection_options(&url)?;
    let options = with_settings(options, settings)?;
    let share = match SharedNode::try_get(&config) {
        Some(share) => share,
        None => runtime()?.block_on(detachable(Box::pin(SharedNode::open(config))))?,
    };
    NativeConnection::new(share.node().clone(), options, Some(share))
}

#[uniffi::export]
impl NativeNode {
    /// Opens a blocking connection to this node.
    pub fn connection(&self, settings: HashMap<String, bool>) -> Result<Arc<NativeConnection>> {
        let options = with_settings(driver::connection_defaults(), settings)?;
        NativeConnection::new(self.node.clone(), options, None)
    }
}

impl NativeConnection {
    fn new(node: Node, options: SessionOptions, share: Option<SharedNode>) -> Result<Arc<Self>> {
        Ok(Arc::new(NativeConnection {
            consistency: options.consistency,
            session: node.session(options)?,
            node,
            registration: Registration::default(),
            share: Mutex::new(share),
        }))
    }
}

#[uniffi::export]
impl NativeConnection {
    /// The key for SQL calls.
    pub fn sql_key(&self) -> u64 {
        self.registration.key(SqlHandle::Session(self.session.clone()).into())
    }

    /// A handle that cannot close the node.
    pub fn node(&self) -> Arc<NativeNode> {
        NativeNode::borrowed(self.node.clone())
    }

    /// The database's file, with this connection's consistency level.
    pub fn file(&self) -> Result<DatabaseFile> {
        let driver::File { path, pragma } = driver::file(&self.node, self.consistency, None)?;
        Ok(DatabaseFile { path: path.to_string_lossy().into_owned(), pragma })
    }

    /// Rolls back and releases the node. Blocks. (UniFFI reserves the name `close`.)
    pub fn end(&self) -> Result<()> {
        let share = self.share.lock().take();
        runtime()?.block_on(async move {
            self.session.close().await;
            if let Some(closing) = share.and_then(SharedNode::release) {
                closing.await?;
            }
            if is_exiting() {
                driver::close_lingering().await;
            }
            Ok(())
        })
    }
}

fn with_settings(
    mut options: SessionOptions,
    settings: HashMap<String, bool>,
) -> Result<SessionOptions> {
    for (name, value) in settings {
        let setting = ConnectionSetting::named(&name).ok_or_else(|| {
            Error::new(
                ErrorCode::ConfigInvalid,
                format!(
                    "{name} cannot be set when the connection opens: run its PRAGMA afterwards"
                ),
            )
        })?;
        options.settings = options.settings.with(setting, value);
    }
    Ok(options)
}
