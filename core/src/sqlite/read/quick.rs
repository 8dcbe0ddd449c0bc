//! [`Quick`]: the texts whose last read ended at once. To hand such a read to another thread takes longer than the read, so
//! it is begun where it is asked for, and handed over only if it does not end at once this time.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use foldhash::fast::FixedState;

use crate::cancel::Cancel;
use crate::env;
use crate::host::floats::StandardFloats;
use crate::sqlite::apply::budget::Budget;
use crate::sqlite::apply::execute;
use crate::sqlite::error::Failure;
use crate::sqlite::read::readers::Readers;
use crate::statement::{Rows, Statement};

/// A read that takes no longer has ended at once.
const AT_ONCE: Duration = Duration::from_micros(200);
/// One that was expected to is given up after this, or after so many steps within our functions and for large values.
const PATIENCE: Duration = Duration::from_micros(500);
const STEPS: u64 = 4000;
/// What takes one instruction may take long with more bytes of text and parameters than these.
pub(in crate::sqlite) const SMALL: usize = 4 << 10;

/// See the module's documentation. A text has one place, from which it pushes out another one.
pub(super) struct Quick {
    hashes: [AtomicU64; 512],
    /// Not seeded by addresses: which texts meet in a place would differ between two runs of a simulation.
    hasher: FixedState,
}

impl Quick {
    pub(super) fn new() -> Quick {
        Quick { hashes: [const { AtomicU64::new(0) }; _], hasher: FixedState::default() }
    }

    fn place(&self, sql: &str) -> (&AtomicU64, u64) {
        let hash = self.hasher.hash_one(sql);
        (&self.hashes[hash as usize % self.hashes.len()], hash)
    }

    /// Takes note of how long a read has taken.
    pub(super) fn took(&self, statement: &Statement, time: Duration) {
        let (place, hash) = self.place(&statement.sql);
        place.store(if time <= AT_ONCE { hash } else { 0 }, Ordering::Relaxed);
    }
}

impl Readers {
    /// As [`Readers::read`], on a thread that must not wait. None where it would have to, and where the read fails.
    pub(crate) fn read_quickly(
        &self,
        statement: &Statement,
        timeout: Duration,
        cancel: &Cancel,
    ) -> Option<(Rows, u64)> {
        let (known, hash) = self.0.quick.place(&statement.sql);
        if known.load(Ordering::Relaxed) != hash || statement.size() > SMALL || timeout < PATIENCE {
            return None;
        }
        let until = env::now() + PATIENCE;
        let _place = self.0.reads.try_place()?;
        let lease = self.try_lease(|_| true, until, cancel)?;
        let _bounds = (StandardFloats::new(), Budget::begin(STEPS, true));
        let applied = self.0.applied.load(Ordering::Acquire);
        let rows = execute::read(&lease.reader.conn, statement);
        if rows.is_err() || env::now() > until {
            known.store(0, Ordering::Relaxed);
        }
        if !matches!(&rows, Err(Failure::Node(e)) if e.code() != "SQLITE_INTERRUPT") {
            lease.give_back();
        }
        Some((rows.ok().filter(|_| !Budget::is_spent())?, applied))
    }
}
