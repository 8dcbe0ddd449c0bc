//! [`PageApplier`]: passes the entries with pages to the store, before SQLite records them in the catalog.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_pages::Places;
use quorumlite_pages::store::{self, Store};
use quorumlite_sqlite::Writer;
use tokio::sync::oneshot;

use crate::consensus::codec;
use crate::consensus::integrity::startup_check::read_error;
use crate::consensus::types::{Entry, Payload};

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct PageApplier {
    pub(crate) store: Arc<Store>,
    /// By the version of a commit.
    waiting: Arc<Mutex<HashMap<u64, oneshot::Sender<u64>>>>,
}

/// Learns whether one commit is in the log. This makes it safe to send a commit again: its base no
/// longer matches if it has committed, and then this node sees it among the entries that it applies.
pub(crate) struct CommitWatch {
    applier: PageApplier,
    version: u64,
    /// Gets the log index. It closes if a snapshot skips entries, among which the commit may be.
    pub(crate) applied: oneshot::Receiver<u64>,
}

impl PageApplier {
    /// Opens the store of the data directory `dir`.
    pub(crate) fn open(dir: &Path, writer: &Writer, log: &Log) -> Result<PageApplier> {
        let range = (log.state().purged.map_or(0, |purged| purged.index), writer.applied().index());
        let log = log.clone();
        let read_entry = move |index| {
            let record = log.read(index..index + 1, 0).map_err(|e| read_error(&e))?.pop();
            let record = record.filter(|record| record.index == index);
            codec::changes_of(&record.ok_or_else(|| codec::malformed("the log"))?.payload)
        };
        let (places, catalog) = (Places::load(dir)?, codec::catalog(writer.catalog()?)?);
        let store = Store::open(places, catalog, range, Box::new(read_entry))?.into();
        Ok(PageApplier { store, waiting: Arc::default() })
    }

    /// Applies consecutive committed entries, and returns those that have pages.
    pub(crate) fn apply<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<Vec<store::Entry>> {
        let (mut changed, mut last) = (Vec::new(), 0);
        for Entry { log_id, payload } in entries {
            last = log_id.index;
            if let Payload::Normal(data) = payload {
                changed.extend(
                    Some((last, codec::changes_of(&data.0)?)).filter(|it| !it.1.is_empty()),
                );
            }
        }
        self.store.apply(&changed, last);
        for (index, changes) in &changed {
            let version = changes.last().filter(|it| !it.is_chunk).map(|it| it.result().version);
            if let Some(watch) = version.and_then(|version| self.waiting.lock().remove(&version)) {
                _ = watch.send(*index);
            }
        }
        Ok::<_, Error>(changed)
    }

    /// Continues after a snapshot has replaced the catalog of `writer`.
    pub(crate) fn reset(&self, writer: &Writer) -> Result<()> {
        self.waiting.lock().clear();
        self.store.reset(codec::catalog(writer.catalog()?)?, writer.applied().index());
        Ok(())
    }

    /// Starts to watch for the entry whose last commit is `version`.
    pub(crate) fn watch(&self, version: u64) -> CommitWatch {
        let (sender, applied) = oneshot::channel();
        self.waiting.lock().insert(version, sender);
        CommitWatch { applier: self.clone(), version, applied }
    }
}

impl Drop for CommitWatch {
    fn drop(&mut self) {
        self.applier.waiting.lock().remove(&self.version);
    }
}
