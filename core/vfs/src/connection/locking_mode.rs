//! `PRAGMA locking_mode` (<https://www.sqlite.org/pragma.html#pragma_locking_mode>), with which
//! programs make sure that they run only once.
//!
//! SQLite itself stays in normal mode, because in exclusive mode it would never ask for a snapshot
//! again. The connection holds an [`ExclusiveLock`] instead, which stops the other writers on this
//! machine.

use std::ffi::CStr;

use quorumlite_base::error::Result;
use quorumlite_pages::ExclusiveLock;

use super::Connection;

#[derive(Default)]
pub(super) struct LockingMode {
    is_exclusive: bool,
    lock: Option<ExclusiveLock>,
}

impl Connection {
    /// Runs the pragma. Returns its result, or `None` if SQLite's own is right.
    pub(crate) fn set_locking_mode(&mut self, value: Option<&CStr>) -> Option<&'static CStr> {
        match value.unwrap_or_default().to_bytes().to_ascii_lowercase().as_slice() {
            b"exclusive" => self.locking_mode.is_exclusive = true,
            b"normal" => self.locking_mode.is_exclusive = false,
            _ => {}
        }
        self.locking_mode.is_exclusive.then_some(c"exclusive")
    }

    /// Takes the lock if it is free, or releases it. As in SQLite, a new mode takes effect only at
    /// the next access to the database.
    pub(super) fn apply_locking_mode(&mut self) -> Result<()> {
        if !self.locking_mode.is_exclusive {
            self.locking_mode.lock = None;
        } else if self.locking_mode.lock.is_none() && !self.is_speculative {
            self.locking_mode.lock = ExclusiveLock::try_take(self.mount.dir(), &self.name)?;
        }
        Ok(())
    }

    /// Whether another connection is in exclusive mode. The caller must hold the write lock, so
    /// that the checks of two writers cannot disturb each other.
    pub(super) fn is_excluded(&mut self) -> Result<bool> {
        if self.is_speculative || self.runs_single_writes {
            return Ok(false);
        }
        self.apply_locking_mode()?;
        if self.locking_mode.is_exclusive {
            return Ok(self.locking_mode.lock.is_none());
        }
        Ok(!ExclusiveLock::is_free(self.mount.dir(), &self.name)?)
    }
}
