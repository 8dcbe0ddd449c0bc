//! [`Loan`]: the writer of a database, for work that takes too long to block the log.

use std::sync::Arc;

use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::Replicas;
use crate::store::database::Database;
use crate::writer::Writer;

/// Nothing else changes the files while this lives, although their `FileState` is not locked.
/// Commits wait in the history, and are applied when this is dropped.
pub(in crate::store) struct Loan<'a> {
    replicas: &'a Replicas,
    pub(in crate::store) database: Arc<Database>,
    /// The borrower may drop or replace it.
    pub(in crate::store) writer: Option<Box<Writer>>,
}

impl Replicas {
    /// Lends the file of `name`, with its writer if it is open.
    pub(in crate::store) fn lend(&self, name: &str) -> Result<Loan<'_>> {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        self.check_available(&file)?;
        self.notice_changes(&database, &mut file);
        file.is_lent = true;
        database.history.lock().is_fetching = true;
        let writer = file.writer.take();
        drop(file);
        Ok(Loan { replicas: self, database, writer })
    }

    /// Whether the file of `name` is being fetched or verified, so that commits wait. This does not
    /// block.
    pub fn is_fetching(&self, name: &str) -> bool {
        self.catalog.get(name).is_some_and(|database| database.history.lock().is_fetching)
    }

    pub(in crate::store) fn has_loans(&self) -> bool {
        self.catalog.all().iter().any(|database| database.history.lock().is_fetching)
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let mut file = self.database.file.lock();
        file.is_lent = false;
        file.readable = None;
        file.used = Some(env::now());
        if let Some(writer) = self.writer.take()
            && !self.replicas.status.is_closed()
        {
            self.replicas.open.add(&self.database, &mut file, writer);
        }
        self.replicas.update_if_needed(&self.database, &mut file);
        // Last, because it tells others that the waiting commits have been applied.
        self.database.history.lock().is_fetching = false;
    }
}
