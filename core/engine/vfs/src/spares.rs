//! A closed connection leaves its link and its files to the next one in its process.
//!
//! PHP and Django open a connection for each request, and opening those would cost more than the
//! request's queries. The node still hears of each opening and closing. It only needs no look at the
//! disk if the database file is as it has left it.

use std::sync::Arc;

use quorumlite_pages::{SharedMemory, SuspendedReader};

use crate::link::Link;

/// A process keeps this many. Their descriptors are within the margin of the budget.
const MAX_SPARES: usize = 2;

/// What the last closed connections have left, oldest first.
#[derive(Default)]
pub(crate) struct Spares(Vec<Spare>);

pub(crate) struct Spare {
    pub(crate) database: String,
    pub(crate) memory: Arc<SharedMemory>,
    /// The epoch in which the files were opened.
    pub(crate) epoch: u64,
    /// `None` once a connection has them.
    pub(crate) descriptors: Option<Descriptors>,
}

pub(crate) struct Descriptors {
    pub(crate) link: Box<dyn Link>,
    /// `None` if other connections still had the files, which makes opening them cheap.
    pub(crate) reader: Option<SuspendedReader>,
}

impl Spares {
    /// Returns those that must make room, so that the caller can close them without its lock.
    pub(crate) fn add(&mut self, spare: Spare) -> Vec<Spare> {
        self.0.push(spare);
        let mut removed: Vec<_> = self.0.extract_if(.., |spare| !spare.is_current()).collect();
        removed.extend(self.0.drain(..self.0.len().saturating_sub(MAX_SPARES)));
        removed
    }

    pub(crate) fn take(&mut self, database: &str) -> Option<Spare> {
        let newest = self.0.iter().rposition(|spare| spare.database == database)?;
        Some(self.0.remove(newest))
    }
}

impl Spare {
    pub(crate) fn is_current(&self) -> bool {
        self.memory.epoch() == self.epoch
    }

    /// The application may have closed all descriptors since, and their numbers may be its own now.
    /// They are then neither used nor closed.
    pub(crate) fn take_descriptors(&mut self) -> Option<Descriptors> {
        let descriptors = self.descriptors.take()?;
        if descriptors.link.is_reusable() {
            return Some(descriptors);
        }
        std::mem::forget(descriptors);
        None
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        drop(self.take_descriptors());
    }
}
