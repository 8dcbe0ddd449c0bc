//! [`Decisions`]: finds the [undecided files](quorumlite_pages::store::UndecidedFiles) of this
//! machine, and carries out what the user chooses for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_pages::store::{FILES_TARGET, Store, UndecidedFile, Watch};
use quorumlite_sqlite::prepare_plain_file;

use super::adopter::Adopter;
use super::checks::Checker;
use super::context::Context;
use super::reconcile::is_bad_file;

/// The pause while the first peers of a standalone node copy its log.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Decisions {
    context: Context,
    adopter: Arc<Adopter>,
    checker: Arc<Checker>,
    /// The files that are known to have data which the cluster has not had. It is locked while a
    /// file is copied.
    confirmed: tokio::sync::Mutex<BTreeSet<UndecidedFile>>,
}

impl Decisions {
    pub(super) fn new(
        context: &Context,
        adopter: &Arc<Adopter>,
        checker: &Arc<Checker>,
    ) -> Decisions {
        Decisions {
            context: context.clone(),
            adopter: adopter.clone(),
            checker: checker.clone(),
            confirmed: tokio::sync::Mutex::default(),
        }
    }

    /// If the store watches for this `reason`, has it set aside what differs from the log, and ends
    /// the watch.
    pub(super) async fn end_watch(&self, reason: Watch) -> Result<()> {
        let Context { store, replica, .. } = &self.context;
        if store.undecided().watch() != Some(reason) {
            return Ok(());
        }
        let suspects = |store: &Store| store.watcher().find_suspects(Duration::ZERO, true);
        let has_suspects = !self.context.on_store(suspects).await?.is_empty();
        let is_first = reason == Watch::FirstStart && !replica.has_only_copy();
        if !replica.is_dial_out() && (has_suspects || is_first) {
            self.context.refresh(self.context.deadline()).await?;
            self.restore_files().await?;
            if is_first {
                self.context.on_store(set_unknown_aside).await??;
            }
        }
        if reason == Watch::Return && self.context.beginning.is_joined_by_peers() {
            self.adopt_unknown().await?;
        }
        let late = differing(store);
        self.context.on_store(|store| store.undecided().end_watch(late)).await
    }

    /// A cluster starts with all files of its first machine, which may have got some while it was
    /// standalone.
    async fn adopt_unknown(&self) -> Result<()> {
        let names = self.context.on_store(|store| store.watcher().find_new(store.places())).await?;
        for name in names {
            match self.adopter.adopt_new(&name).await {
                Err(error) if !error.retryable() => {
                    let reason = error.message();
                    tracing::warn!(target: FILES_TARGET, "{name:?} is not replicated: {reason}");
                }
                adopted => adopted?,
            }
        }
        Ok(())
    }

    async fn restore_files(&self) -> Result<()> {
        let deadline = self.context.deadline();
        loop {
            self.checker.check_files(Duration::ZERO, true).await?;
            // The cluster's version must come from a peer that has replayed this node's log.
            let awaits_peers = self.context.beginning.is_joined_by_peers()
                && !differing(&self.context.store).is_empty();
            if !awaits_peers || env::now() >= deadline {
                return Ok(());
            }
            env::sleep(RETRY_INTERVAL).await;
        }
    }

    /// What the user must decide, if anything. Files that have no data of their own need no decision.
    pub(super) async fn question(&self) -> Result<Option<String>> {
        let mut confirmed = self.confirmed.lock().await;
        let mut unchecked = self.list().await?;
        unchecked.retain(|file| !confirmed.contains(file));
        if !unchecked.is_empty() {
            self.context.refresh(self.context.deadline()).await?;
            let check = move |store: &Store| keep_those_with_data(store, unchecked);
            confirmed.extend(self.context.on_store(check).await??);
        }
        let files = self.list().await?;
        let Some(UndecidedFile { name, path }) = files.last() else { return Ok(None) };
        let places = self.context.store.places();
        let others = match files.len() - 1 {
            0 => String::new(),
            count => format!(" The same holds for {count} more of the status's kept_files."),
        };
        Ok(Some(format!(
            "{} on {} has data that the cluster does not have, so the application waits until you \
             choose. The file is safe as {}.{others} To replace the cluster's data with this \
             machine's, run there: {}. To continue with the cluster's data, run there: {}",
            places.paths(name).database.display(),
            self.context.replica.node_id(),
            path.display(),
            places.adopt_command(),
            places.reject_command()
        )))
    }

    /// Makes each undecided file its database, and returns their names.
    pub(super) async fn accept_all(&self) -> Result<Vec<String>> {
        // An older state must not replace anything.
        self.question().await?;
        let _copying = self.confirmed.lock().await;
        let mut names = Vec::new();
        // Only the newest file of each name counts.
        let files = self.list().await?.into_iter();
        let newest: BTreeMap<_, _> = files.map(|file| (file.name.clone(), file)).collect();
        for (name, file) in newest {
            if self.context.store.state(&name).exists() {
                let copy = move |store: &Store| store.undecided().copy(&file);
                let copy = self.context.on_store(copy).await??;
                self.adopter.load_file(&name, copy.path(), None, self.context.deadline()).await?;
                self.context.on_store(|_| drop(copy)).await?;
            } else {
                self.context.on_store(move |store| store.kept().put_back(&file)).await??;
                // Unlike a load, this gives the database the file's mode and owner.
                self.adopter.adopt_new(&name).await?;
                let adopted = name.clone();
                let decide =
                    move |store: &Store| store.undecided().decide(|file| file.name == adopted);
                self.context.on_store(decide).await??;
            }
            names.push(name);
        }
        Ok(names)
    }

    /// Leaves the undecided files where they were set aside, and returns their paths.
    pub(super) async fn reject_all(&self) -> Result<Vec<String>> {
        let files = self.list().await?;
        let paths = files.iter().map(|file| file.path.display().to_string()).collect();
        let reject = move |store: &Store| store.undecided().decide(|file| files.contains(file));
        self.context.on_store(reject).await??;
        Ok(paths)
    }

    async fn list(&self) -> Result<Vec<UndecidedFile>> {
        self.context.on_store(|store| store.undecided().list()).await
    }
}

/// The databases whose files do not match the log.
fn differing(store: &Store) -> Vec<String> {
    let problems = store.problems().into_iter();
    let differing = problems.filter(|(_, error)| error.kind() == ErrorKind::Corruption);
    differing.map(|(name, _)| name).collect()
}

fn set_unknown_aside(store: &Store) -> Result<()> {
    let names = store.watcher().find_new(store.places());
    names.iter().try_for_each(|name| store.repair().set_aside_foreign(name))
}

/// Returns those of `files` that may have data which the cluster has not had, and decides the others.
fn keep_those_with_data(store: &Store, files: Vec<UndecidedFile>) -> Result<Vec<UndecidedFile>> {
    let checksum_of = |file: &UndecidedFile| {
        let copy = store.undecided().copy(file)?;
        prepare_plain_file(&copy.path(), true)?;
        copy.checksum()
    };
    let checksums: Vec<_> = files.iter().map(checksum_of).collect();
    let unknown = store.unknown_states(checksums.iter().flatten().flatten().copied().collect());
    let mut with_data = Vec::new();
    let mut without_data = BTreeSet::new();
    for (file, checksum) in files.into_iter().zip(checksums) {
        match checksum {
            Ok(Some(checksum)) if unknown.contains(&checksum) => with_data.push(file),
            // Nothing is known about a file that could not be read.
            Err(error) if !is_bad_file(&error) => with_data.push(file),
            _ => _ = without_data.insert(file),
        }
    }
    store.undecided().decide(|file| without_data.contains(file))?;
    Ok(with_data)
}
