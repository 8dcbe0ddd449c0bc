//! No-op version of `../fork.rs`: Windows has no `fork()`, and our handles are not inheritable.

use std::io;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use super::file_id::FileId;
use crate::error::Result;

#[derive(Debug)]
pub struct CloseOnFork<T>(T);

impl<T> CloseOnFork<T> {
    pub fn new(opened: T) -> io::Result<CloseOnFork<T>> {
        Ok(CloseOnFork(opened))
    }

    pub(crate) fn moved<S>(
        opened: T,
        _out: impl FnOnce(T) -> io::Result<S>,
        _into: impl FnOnce(S) -> io::Result<T>,
    ) -> io::Result<CloseOnFork<T>> {
        Ok(CloseOnFork(opened))
    }
}

impl<T> Deref for CloseOnFork<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for CloseOnFork<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// Not `Send`, as on Unix, so that the same code compiles on both.
pub struct ForkGuard(std::marker::PhantomData<*const ()>);

impl ForkGuard {
    pub fn new() -> ForkGuard {
        ForkGuard(std::marker::PhantomData)
    }
}

pub fn once<T>(cell: &OnceLock<T>, make: impl FnOnce() -> T) -> &T {
    cell.get_or_init(make)
}

#[derive(Debug)]
pub struct OpenDirectory;

impl OpenDirectory {
    pub fn new(_: FileId) -> OpenDirectory {
        OpenDirectory
    }
}

pub fn open_descriptors() -> usize {
    0
}

pub fn count() -> u64 {
    0
}

pub fn check_may_own(_: FileId) -> Result<()> {
    Ok(())
}

pub fn check_clean_fork() -> Result<()> {
    Ok(())
}

pub struct Locks {
    pub try_all: fn() -> bool,
    pub release: fn(),
}

pub fn wait_for(_: Locks) {}
