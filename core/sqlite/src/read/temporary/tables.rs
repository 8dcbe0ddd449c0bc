//! [`TemporaryTables`]: a session's temporary database and its rollback points.
//!
//! An SQLite transaction would also pin a snapshot of the main database. So the first change after
//! BEGIN or SAVEPOINT saves a copy instead.

use std::sync::{Arc, Weak};

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use rusqlite::Connection;

use super::image::Image;
use super::names::{Names, Scope};
use crate::read::reader::Reader;
use crate::runtime::internal;
use crate::runtime::internal::reload_schema;
use crate::vfs::overlay;
use crate::vfs::wal_index::WalState;

/// Each method waits for the statement that is in progress, if there is one.
#[derive(Default)]
pub struct TemporaryTables(pub(crate) Arc<Mutex<Content>>);

#[derive(Default)]
pub(crate) struct Content {
    pub(crate) pages: Pages,
    pub(crate) names: Names,
    /// Ordered by increasing depth.
    marks: Vec<RollbackPoint>,
}

/// The current location of the temporary database.
pub(crate) enum Pages {
    Open(Box<Reader>),
    Closed(Image),
    /// The names are kept, so that statements for these tables do not reach replicated ones.
    Lost(Error),
}

impl Default for Pages {
    fn default() -> Pages {
        Pages::Closed(Image::default())
    }
}

/// The state before the first change at a savepoint depth.
struct RollbackPoint {
    depth: usize,
    image: Image,
    names: Names,
}

/// The temporary tables of all sessions that have had a connection.
#[derive(Default)]
pub(crate) struct TemporaryRegistry(Mutex<Vec<Weak<Mutex<Content>>>>);

impl TemporaryTables {
    /// The kinds of object that `sql` uses.
    pub fn scope(&self, sql: &str) -> Scope {
        self.0.lock().names.scope(sql)
    }

    /// Whether no temporary object exists or could be restored by a rollback.
    pub fn is_empty(&self) -> bool {
        let content = self.0.lock();
        content.names.is_empty() && content.marks.is_empty()
    }

    /// Whether there are uncommitted changes.
    pub fn has_changes(&self) -> bool {
        !self.0.lock().marks.is_empty()
    }

    /// Rolls back the changes at savepoint `depth` and deeper; 0 means the whole transaction.
    pub fn undo(&self, depth: usize) {
        let content = &mut *self.0.lock();
        let kept = content.marks.partition_point(|mark| mark.depth < depth);
        if let Some(mark) = content.marks.drain(kept..).next() {
            (content.pages, content.names) = (Pages::Closed(mark.image), mark.names);
        }
    }

    /// Merges deeper savepoints into the one at `depth`.
    pub fn release(&self, depth: usize) {
        let marks = &mut self.0.lock().marks;
        let first = marks.partition_point(|mark| mark.depth < depth);
        marks.truncate(first + 1);
        if let Some(mark) = marks.get_mut(first) {
            mark.depth = depth;
        }
    }

    /// Discards all rollback points.
    pub fn commit(&self) {
        self.0.lock().marks.clear();
    }
}

impl Drop for TemporaryTables {
    /// Holds the lock, so that closing the pool waits for this connection.
    fn drop(&mut self) {
        *self.0.lock() = Content::default();
    }
}

impl Content {
    /// Points the connection at the snapshot that `host` holds, calling `open` if it is closed.
    pub(crate) fn connect(
        &mut self,
        open: impl FnOnce(&dyn Fn(&mut Connection) -> Result<()>) -> Result<Reader>,
        host: &Reader,
        state: &WalState,
    ) -> Result<&mut Reader> {
        let show = |conn: &mut Connection| overlay::index_of(conn)?.copy_state(&host.conn, state);
        if let Pages::Closed(image) = &self.pages {
            let own = open(&show)?;
            // Pages that never leave the cache need no file. With `temp_store` large sorts would be in memory too.
            let settings = format!(
                "PRAGMA query_only = OFF; PRAGMA temp.journal_mode = MEMORY; PRAGMA cache_spill = OFF; \
                 PRAGMA temp.cache_size = {}; PRAGMA temp.max_page_count = {MAX_PAGES}",
                2 * MAX_PAGES
            );
            internal::batch(&own.conn, &settings)?;
            image.restore_into(&own.conn)?;
            self.pages = Pages::Open(Box::new(own));
        }
        let own = match &mut self.pages {
            Pages::Open(own) => own,
            Pages::Lost(error) => return Err(error.clone()),
            Pages::Closed(_) => return Err(Error::closed()),
        };
        show(&mut own.conn)?;
        if own.switches != host.switches {
            host.switches.apply_to(&own.conn)?;
            own.switches = host.switches;
        }
        reload_schema(&own.conn)?;
        Ok(own)
    }

    /// Call this, when connected, before a change in a transaction that has `depth` savepoints.
    pub(crate) fn mark(&mut self, depth: usize) -> Result<()> {
        let Pages::Open(own) = &self.pages else { return Err(Error::closed()) };
        if self.marks.last().is_some_and(|mark| mark.depth >= depth) {
            return Ok(());
        }
        let kept: u32 = self.marks.iter().map(|mark| mark.image.pages).sum();
        if kept + Image::page_count(&own.conn)? > MAX_SAVED_PAGES {
            return Err(too_large(
                "each open savepoint keeps a copy of the temporary tables, and these would take more than 256 MiB: \
                 release some",
            ));
        }
        self.marks.push(RollbackPoint {
            depth,
            image: Image::of(&own.conn)?,
            names: self.names.clone(),
        });
        Ok(())
    }

    /// Marks the tables as lost after a failure left their state unknown.
    pub(crate) fn lose(&mut self, cause: Error) {
        let advice = "this session's temporary tables were lost; open a new session";
        self.pages = Pages::Lost(cause.context(advice).with_retryable(false));
    }
}

impl TemporaryRegistry {
    pub(crate) fn add(&self, tables: &TemporaryTables) {
        let (mut all, new) = (self.0.lock(), Arc::downgrade(&tables.0));
        all.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&new));
        all.push(new);
    }

    fn all(&self) -> Vec<Arc<Mutex<Content>>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Saves the tables and closes their connections. The caller holds a gate.
    pub(crate) fn disconnect(&self) {
        for content in self.all() {
            let mut content = content.lock();
            let Pages::Open(own) = &content.pages else { continue };
            match Image::of(&own.conn) {
                Ok(image) => content.pages = Pages::Closed(image),
                Err(error) => content.lose(error),
            }
        }
    }

    /// Closes all permanently. Unless `is_idle`, skips those that are running a statement.
    pub(crate) fn close(&self, is_idle: bool) {
        for content in self.all() {
            if let Some(mut content) =
                if is_idle { Some(content.lock()) } else { content.try_lock() }
            {
                content.pages = Pages::Lost(Error::closed());
                content.marks.clear();
            }
        }
    }
}

/// The size limit of a session's temporary objects, in pages (64 MiB).
const MAX_PAGES: u32 = 16 << 10;

/// The limit on all rollback copies of its open transaction.
const MAX_SAVED_PAGES: u32 = 4 * MAX_PAGES;

pub(crate) fn too_large(message: &str) -> Error {
    Error::new(ErrorKind::Busy, "BUSY_TEMP_TOO_LARGE", message).with_retryable(false)
}
