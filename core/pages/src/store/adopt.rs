//! Makes a plain SQLite file the content of a database, by sending all of its pages to the log.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::folder::FileId;

use super::{Examined, Store};
use crate::change::ChangeEncoder;
use crate::files::{Paths, has_other_names, has_own_wal, with_suffix};
use crate::markers::BusyMarker;
use crate::page::{Pages, set_shows_wal, shows_wal};
use crate::proto::Change;
use crate::writer::Writer;

impl Store {
    /// Makes the `examined` file at the path of `name` the content of that database. The caller must hold its
    /// write lock. `prepare` must switch the file to WAL mode and return whether it was in that mode
    /// before. `send` must commit each change.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`]; `CONFIG_DATABASES` for a hard link to another
    /// database.
    pub fn adopt(
        &self,
        name: &str,
        examined: Examined,
        prepare: impl FnOnce(&Path) -> Result<bool>,
        send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let paths = self.places.paths(name);
        self.check_single_name(name, &paths.database)?;
        let mut loan = self.lend(name)?;
        loan.writer = None;
        examined.check(&paths.database)?;
        let change = loan.database.file.lock().change.clone();
        let is_overwritten = change.is_some_and(|change| !change.has_other_file(&paths.database));
        if is_overwritten && has_own_wal(&paths) {
            // If only a part of the file is new, the rest still needs the commits in the WAL.
            self.copy_aside(name, &["-wal", ""])?;
        }
        if self.state(name).exists() {
            self.retire_own_wal(&paths)?;
        }
        let open = || {
            let _busy = BusyMarker::new(&self.places, name);
            let had_wal = prepare(&paths.database)?;
            let writer = self.open_existing(&paths, None)?.ok_or(crate::Error::NotADatabase)?;
            Ok::<_, Error>((writer, had_wal))
        };
        let opened = open();
        examined.check(&paths.database)?;
        let (writer, had_wal) = opened?;
        self.send_pages(name, loan.writer.insert(writer), had_wal, send)
    }

    /// As [`Store::adopt`], for a `file` in a temporary folder. This needs nothing of the database, so
    /// it works even if no node can read that.
    ///
    /// # Errors
    /// Those of `prepare`, `send` and [`Writer::open`].
    pub fn load(
        &self,
        name: &str,
        file: &Path,
        prepare: impl FnOnce(&Path) -> Result<bool>,
        send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let had_wal = prepare(file)?;
        let paths = Paths {
            database: file.to_owned(),
            checksums: with_suffix(file, ".checksums"),
            obstacle: None,
        };
        self.send_pages(name, &mut Writer::open(&paths, None)?, had_wal, send)
    }

    fn send_pages(
        &self,
        name: &str,
        writer: &mut Writer,
        had_wal: bool,
        mut send: impl FnMut(Change) -> Result<()>,
    ) -> Result<()> {
        let encoder =
            ChangeEncoder { database: name, base: self.state(name), shape: writer.shape() };
        let numbers = 1..=encoder.shape.page_count;
        let read = |number, page: &mut [u8]| Ok(writer.read(number, page)?);
        let change = encoder.encode(None, numbers, read, &mut send)?;
        let encoder = ChangeEncoder { base: change.result(), ..encoder };
        send(change)?;
        let mut first = encoder.shape.zeros();
        writer.read(1, &mut first)?;
        if had_wal || !shows_wal(&first) {
            return Ok(());
        }
        // A commit of its own, so that the first one describes the file as it is.
        set_shows_wal(&mut first, false);
        let read = |_, page: &mut [u8]| {
            page.copy_from_slice(&first);
            Ok(())
        };
        let change = encoder.encode(Some(writer), [1], read, &mut send)?;
        send(change)
    }

    /// Two databases in one file would overwrite each other's pages.
    fn check_single_name(&self, name: &str, path: &Path) -> Result<()> {
        if !has_other_names(path) {
            return Ok(());
        }
        let id_of = |name: &str| FileId::of_target(&self.places.paths(name).database).ok();
        let own = id_of(name);
        let Some(other) = self.find(|other| other != name && id_of(other) == own) else {
            return Ok(());
        };
        let message = format!(
            "{} is a hard link to the database {other:?}: remove one of the names, or make a copy",
            path.display()
        );
        Err(Error::new(ErrorCode::ConfigDatabases, message))
    }
}
