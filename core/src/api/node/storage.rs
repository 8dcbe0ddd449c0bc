//! The node's files, and its automatic backups.

use std::time::Duration;

use quorumlite_archive::StoredBackup;
use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;

use super::Node;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{Empty, admin_call, unexpected};

impl Node {
    /// Lists this cluster's full backups in the store of
    /// [`Config::backups`](crate::Config::backups), oldest first. Returns `None` if this node lacks
    /// that option.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_CREDENTIALS`) or `Unavailable` (`BACKUP_FAILED`) if the store cannot
    /// be listed; `Closed`.
    pub fn stored_backups(&self) -> impl Future<Output = Result<Option<Vec<StoredBackup>>>> + Send {
        boxed(async move {
            match self.ask(admin_call::Call::StoredBackups(Empty {}), None).await? {
                Some(Body::StoredBackups(list)) => {
                    Ok(Some(list.backups.into_iter().map(Into::into).collect()))
                }
                None => Ok(None),
                _ => Err(unexpected()),
            }
        })
    }

    /// Makes this node's `key` of the option `backups` the key of the cluster's automatic backups. First
    /// restart all members with that key, and with the previous one in `old_keys`.
    ///
    /// It returns when the cluster has recorded the change. The leader then encrypts all uploads with
    /// the new key, and begins a full backup. Earlier backups still need the old key. See
    /// docs/guides/backups.md#rotate-the-key.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if this node has no key or the one that is in use already, or a member
    /// is not known to have it; `Unavailable` or `Timeout` without a quorum.
    pub fn rotate_backup_key(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::RotateBackupKey(Empty {}), timeout)
    }

    /// Syncs this node's database files, which raises [`Status::durable_index`](crate::Status) to
    /// the applied index. Writes are durable without it: it only shortens the replay of the log
    /// after a power failure. It also checkpoints each database, as far as open snapshots allow.
    ///
    /// # Errors
    /// `Closed`, or a disk failure, which may stop the node.
    pub async fn sync_database(&self) -> Result<()> {
        self.ask(admin_call::Call::SyncDatabase(Empty {}), None).await.map(drop)
    }
}
