//! [`Adopter`]: commits what has happened to a file: its content, its deletion or its new name.
//!
//! To **adopt** a file is to commit all of its pages as the content of a database. The
//! [reconciler](super::reconcile) decides when to do so for a file that has changed. A [`Ticket`]
//! is the write lock of a database, which the caller holds throughout. A [`Fence`] names the
//! command of `quorumlite run` that has changed the file, so that the leader refuses the commit if
//! another has replaced that command.
//!
//! A rename sends the pages in chunks, like any adoption, and its last entry both creates the new
//! name and drops the old one. So no replica has to rename a file in step with its log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_consensus::with_callback;
use quorumlite_pages::proto::{Change, Commit, Load};
use quorumlite_pages::store::{Examined, Store};
use quorumlite_pages::{ChangeEncoder, check_name};
use quorumlite_sqlite::prepare_plain_file;
use quorumlite_system::Fence;

use super::context::Context;
use super::permissions::PermissionSync;
use crate::commit::{Committer, Decider, check_space, load_receipt};
use crate::write_lock::{Acquirer, Locks, Ticket, WriteLocks};

/// Commits one change, and waits for that.
type SendChange<'a> = &'a dyn Fn(Change) -> Result<()>;

pub(crate) struct Adopter {
    context: Context,
    locks: Arc<Locks>,
    acquirer: Arc<Acquirer>,
    decider: Arc<Decider>,
    committer: Arc<Committer>,
    permissions: Arc<PermissionSync>,
}

impl Adopter {
    pub(super) fn new(
        context: &Context,
        write_locks: &WriteLocks,
        decider: &Arc<Decider>,
        committer: &Arc<Committer>,
        permissions: &Arc<PermissionSync>,
    ) -> Arc<Adopter> {
        Arc::new(Adopter {
            context: context.clone(),
            locks: write_locks.locks.clone(),
            acquirer: write_locks.acquirer.clone(),
            decider: decider.clone(),
            committer: committer.clone(),
            permissions: permissions.clone(),
        })
    }

    /// Drops the database of `ticket`, whose file is gone.
    pub(super) async fn commit_deletion(
        &self,
        ticket: &Ticket,
        fence: Option<Fence>,
    ) -> Result<()> {
        self.commit_changes(ticket, fence, Bytes::new(), |store, name, send| {
            store.adoption().save_previous(name);
            store.adoption().accept_change(name);
            send(ChangeEncoder::drop(name, store.state(name))?)
        })
        .await
    }

    /// Makes the file at the path of the database of `ticket` its content.
    pub(super) async fn commit_file(
        &self,
        ticket: &Ticket,
        file: Examined,
        fence: Option<Fence>,
    ) -> Result<()> {
        let permissions = self.permissions.receipts_for_new(&ticket.name).await?;
        self.commit_changes(ticket, fence, permissions, move |store, name, send| {
            // A file that replaces a database, even one that was just dropped, must pass SQLite's
            // integrity check.
            let checks = store.state(name).exists() || store.undo().is_reused(name);
            store.adoption().save_previous(name);
            store.adoption().adopt(name, file, |path| prepare_plain_file(path, checks), send)
        })
        .await
    }

    /// Gives the database of `old` the name of `new`, which its file already has.
    pub(super) async fn commit_rename(
        &self,
        old: &Ticket,
        new: &Ticket,
        file: Examined,
        fence: Option<Fence>,
    ) -> Result<()> {
        let state = self.context.store.state(&old.name);
        let drop =
            Change { renamed_to: new.name.clone(), ..ChangeEncoder::drop(&old.name, state)? };
        let is_atomic = self.decider.can_rename(&old.name);
        let renamed_from = is_atomic.then(|| Box::new(drop.clone()));
        let old_name = old.name.clone();
        let permissions = self.permissions.receipts_for_new(&new.name).await?;
        self.commit_changes(new, fence, permissions, move |store, name, send| {
            // If two files were swapped, the one that loses its database now is adopted next.
            if let Some(swapped) = store.watcher().new_name_of(name) {
                store.adoption().complete_renamed(name, &swapped)?;
                store.written().note(&store.places().paths(&swapped).database, None);
            }
            store.adoption().complete_renamed(&old_name, name)?;
            store.adoption().accept_change(&old_name);
            store.adoption().save_previous(name);
            store.adoption().adopt(
                name,
                file,
                |_| Ok(true),
                |change| {
                    if change.is_chunk {
                        send(change)
                    } else if change.result().checksum == state.checksum {
                        send(Change { renamed_from: renamed_from.clone(), ..change })
                    } else {
                        Err(Error::new(ErrorCode::CorruptionPages, "the renamed file has changed"))
                    }
                },
            )
        })
        .await?;
        if !is_atomic {
            return self.commit_change(old, fence, &[], drop).await;
        }
        // The entry has also dropped the old name, so the next holder of that lock must see it.
        let index = self.locks.change(&new.name, |lock| lock.required_index());
        self.locks.change(&old.name, |lock| lock.require(index));
        Ok(())
    }

    /// Adopts the file `name` without asking the rules, unless the cluster has that database by
    /// now.
    pub(super) async fn adopt_new(&self, name: &str) -> Result<()> {
        let ticket = self.acquirer.lock_settled(name, self.context.deadline()).await?;
        if self.context.store.state(name).exists() {
            return Ok(());
        }
        let file = Examined::at(&self.context.store.places().paths(name).database);
        self.commit_file(&ticket, file, None).await
    }

    /// Creates or replaces a database with the content of the file that `load` names. Returns the
    /// log index of that commit.
    pub(crate) async fn load(&self, load: Load, deadline: Instant) -> Result<u64> {
        check_name(&load.database)?;
        let file = self.context.store.places().dir().join(load.path);
        self.load_file(&load.database, file, load.fence, deadline).await
    }

    /// As [`Adopter::load`], for the private copy `file`.
    pub(super) async fn load_file(
        &self,
        name: &str,
        file: PathBuf,
        fence: Option<Fence>,
        deadline: Instant,
    ) -> Result<u64> {
        self.context.refresh(deadline).await?;
        let ticket = self.acquirer.lock_settled(name, deadline).await?;
        self.commit_changes(&ticket, fence, Bytes::new(), move |store, name, send| {
            store.adoption().load(name, &file, |path| prepare_plain_file(path, false), send)?;
            // The user has chosen this database's content.
            store.undecided().decide(|file| file.name == name)
        })
        .await?;
        Ok(self.locks.change(&ticket.name, |lock| lock.required_index()))
    }

    /// Runs `work` on a blocking thread, with the name of the database of `ticket` and a function
    /// that commits a change to it. The new content comes with the receipts `permissions`.
    async fn commit_changes(
        &self,
        ticket: &Ticket,
        fence: Option<Fence>,
        permissions: Bytes,
        work: impl FnOnce(&Store, &str, SendChange<'_>) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let store = self.context.store.clone();
        let name = ticket.name.clone();
        let work = move |send: SendChange<'_>| work(&store, &name, send);
        with_callback(work, |change| self.commit_change(ticket, fence, &permissions, change)).await
    }

    async fn commit_change(
        &self,
        ticket: &Ticket,
        fence: Option<Fence>,
        permissions: &[u8],
        change: Change,
    ) -> Result<()> {
        let replaces = !change.is_chunk && change.result().is_independent();
        let receipts =
            if replaces { [&load_receipt(), permissions].concat().into() } else { Bytes::new() };
        let commit =
            Commit { change: Some(change), keeps_lock: true, fence, receipts, ..Commit::default() };
        check_space(&self.context.replica, &commit)?;
        self.committer.submit(ticket, commit, self.context.timeout)?.wait().await.map(drop)
    }
}
