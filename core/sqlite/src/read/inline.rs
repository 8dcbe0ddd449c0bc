//! Runs short reads on the calling thread, where a thread switch would cost more than the read. If
//! one turns out to be slow, it is abandoned and the caller takes the normal path.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};

use crate::exec::execute;
use crate::read::admission::ReadKind;
use crate::read::permits::Permit;
use crate::read::reader::Reader;
use crate::read::readers::Readers;
use crate::runtime::budget::Budget;
use crate::runtime::context::CACHE;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::runtime::limits::MAX_INLINE_BYTES;
use crate::state::active_settings::ActiveSettings;

/// An inline read is abandoned after this time, or after `STEPS` steps within instructions.
const INLINE_TIMEOUT: Duration = Duration::from_micros(500);
const STEPS: u64 = 4000;

/// Fetching a page from the operating system takes a third of an inline read. So a few connections
/// cache up to 16 MiB instead of SQLite's 2 MB, until the next write.
const LARGE_CACHE: &str = "PRAGMA cache_size = -16384";

impl Readers {
    /// As [`Readers::read`], without blocking. Returns `None` if the read would block or fails.
    /// `settings` replaces the statement's own, so that a session need not copy it.
    pub fn try_read_inline(
        &self,
        statement: &Statement,
        settings: ConnectionSettings,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Option<(Rows, u64)> {
        let (known, hash) = self.0.inline_cache.slot(&statement.sql);
        if known.load(Ordering::Relaxed) != hash
            || statement.size() > MAX_INLINE_BYTES
            || timeout < INLINE_TIMEOUT
        {
            return None;
        }
        let until = env::now() + INLINE_TIMEOUT;
        // The read is too short to need a permit, but must not overtake waiting ones.
        if !self.0.admission.queue(ReadKind::Query).has_capacity() || cancel.ended() {
            return None;
        }
        let is_configured = |reader: &Reader| ActiveSettings::matches(&reader.conn, settings);
        let checkout = |cancel: &Cancel| {
            self.try_checkout(is_configured, until, cancel)
                .or_else(|| self.try_checkout(|_| true, until, cancel))
        };
        let mut pooled = CACHE.try_with(|c| checkout(&c.never_cancelled)).ok()??;
        self.enlarge_cache(&mut pooled.reader);
        let _bounds = (StandardFloats::new(), Budget::begin(STEPS, true));
        let applied = self.0.applied.load(Ordering::Acquire);
        let rows = execute::read_with(&pooled.reader.conn, statement, settings);
        self.0.check_sound().ok()?;
        if rows.is_err() || env::now() > until {
            known.store(0, Ordering::Relaxed);
        }
        if !matches!(&rows, Err(Failure::Node(e)) if e.code() != "SQLITE_INTERRUPT") {
            pooled.check_in();
        }
        Some((rows.ok().filter(|_| !Budget::is_spent())?, applied))
    }

    fn enlarge_cache(&self, reader: &mut Reader) {
        let free = &self.0.large_caches;
        if reader.large_cache.is_none() && free.has_capacity() {
            let enlarge = |_: &Permit| internal::batch(&reader.conn, LARGE_CACHE).is_ok();
            reader.large_cache = free.try_permit().filter(enlarge);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::exec::connection::open_writer;
    use crate::read::checkout::PooledConnection;
    use crate::read::inline_cache::LARGE_CACHES;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A pool with `idle` idle connections.
    fn readers(dir: &tempfile::TempDir, idle: usize) -> (Readers, rusqlite::Connection) {
        let path = dir.path().join("quick.replica");
        let writer = open_writer(&path).unwrap();
        writer.execute_batch("CREATE TABLE _quorumlite_meta(key, value)").unwrap();
        let readers = Readers::new(&path, Arc::default());
        let pooled = |_| readers.checkout(env::now() + HOUR, &Cancel::new()).unwrap().keep();
        let all: Vec<_> = (0..idle).map(pooled).collect();
        all.into_iter().for_each(|reader| readers.release(Some(reader)));
        (readers, writer)
    }

    fn take(readers: &Readers) -> PooledConnection<'_> {
        readers.try_checkout(|_| true, env::now() + HOUR, &Cancel::new()).unwrap()
    }

    #[test]
    fn large_caches_are_limited_and_released_on_close() {
        let dir = tempfile::tempdir().unwrap();
        let (readers, _writer) = readers(&dir, LARGE_CACHES + 1);
        let enlarged = |reader: &mut Reader| {
            readers.enlarge_cache(reader);
            let size =
                |s: &mut rusqlite::CachedStatement<'_>| s.query_row([], |r| r.get::<_, i64>(0));
            internal::with(&reader.conn, "PRAGMA cache_size", size).unwrap() == -16384
        };
        let mut all: Vec<_> = (0..=LARGE_CACHES).map(|_| take(&readers).keep()).collect();
        assert_eq!(all.iter_mut().map(enlarged).collect::<Vec<_>>(), [true, true, false]);
        drop(all.remove(0));
        assert_eq!(all.iter_mut().map(enlarged).collect::<Vec<_>>(), [true, true]);
    }

    #[test]
    fn a_thread_reuses_its_last_connection() {
        let dir = tempfile::tempdir().unwrap();
        let (readers, _writer) = readers(&dir, 2);
        let mine = take(&readers).keep();
        let handle = mine.handle.clone();
        let other = std::thread::scope(|s| s.spawn(|| take(&readers).keep()).join().unwrap());
        // The other thread's connection is the most recently used.
        [mine, other].into_iter().for_each(|reader| readers.release(Some(reader)));
        assert!(Arc::ptr_eq(&take(&readers).reader.handle, &handle));
    }
}
