//! Commits the pages of another file, without passing them through SQLite and its private WAL.

use std::fs::File;
use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;
use quorumlite_pages::{Shape, shows_wal};

use super::Connection;
use crate::buffered_file::BufferedFile;
use crate::header;

impl Connection {
    /// See [`crate::Native::replace_with`].
    pub(crate) fn replace_with(
        &mut self,
        path: &Path,
        shape: Shape,
        cancel: &Cancel,
    ) -> Result<()> {
        let failed = |error| backup_failed("read", path, error);
        let mut file = BufferedFile::new(File::open(path).map_err(failed)?, shape.bytes());
        let old = self.header()?;
        // As in SQLite, a new database has a rollback journal.
        let shows_wal = self.exists() && shows_wal(&old);
        let read = |number: u32, page: &mut [u8]| {
            cancel.reason().map_or(Ok(()), Err)?;
            file.read(u64::from(number - 1) * u64::from(shape.page_size), page).map_err(failed)?;
            if number == 1 {
                header::make_successor(page, &old, shows_wal, shape.page_count);
            }
            Ok(())
        };
        // SQLite knows nothing of the new pages.
        self.invalidate_cache();
        self.commit(shape, 1..=shape.page_count, read, false)
    }
}
