//! `PRAGMA locking_mode` (<https://www.sqlite.org/pragma.html#pragma_locking_mode>), with which
//! programs make sure that they run only once.
//!
//! SQLite itself stays in normal mode, because in exclusive mode it would never ask for a snapshot
//! again. The connection holds an [`ExclusiveLock`] instead, which stops the other writers on this
//! machine. A guest cannot open the lock's file, so the node does that for it.

use std::ffi::CStr;

use quorumlite_base::error::Result;
use quorumlite_pages::ExclusiveLock;
use quorumlite_pages::proto::request::Call;

use super::Connection;

#[derive(Default)]
pub(super) struct LockingMode {
    is_exclusive: bool,
    lock: Option<ExclusiveLock>,
    /// The link had the lock at the last request.
    is_held_by_node: bool,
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
        let LockingMode { is_exclusive, is_held_by_node, .. } = self.locking_mode;
        if !is_held_by_node {
            match self.apply_own_lock() {
                Err(_) if self.mount.is_guest() => {}
                applied => return applied,
            }
        }
        if is_exclusive != is_held_by_node {
            // A write asks again, and reports a failure.
            _ = self.is_excluded_by_node();
        }
        Ok(())
    }

    fn apply_own_lock(&mut self) -> Result<()> {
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
        if self.locking_mode.is_held_by_node {
            return self.is_excluded_by_node();
        }
        match self.is_excluded_by_file() {
            Err(_) if self.mount.is_guest() => self.is_excluded_by_node(),
            is_excluded => is_excluded,
        }
    }

    fn is_excluded_by_node(&mut self) -> Result<bool> {
        let is_exclusive = self.locking_mode.is_exclusive;
        let is_excluded = self.call(Call::Exclude(is_exclusive))?.is_excluded;
        self.locking_mode.is_held_by_node = is_exclusive && !is_excluded;
        Ok(is_excluded)
    }

    fn is_excluded_by_file(&mut self) -> Result<bool> {
        self.apply_own_lock()?;
        if self.locking_mode.is_exclusive {
            return Ok(self.locking_mode.lock.is_none());
        }
        Ok(!ExclusiveLock::is_free(self.mount.dir(), &self.name)?)
    }
}
