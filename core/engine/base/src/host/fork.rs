//! Fork safety. A child inherits all descriptors and locks, but no other threads.
//!
//! - A [`CloseOnFork`] descriptor is replaced by `/dev/null` in the child, which then holds none of
//!   our locks, ports, connections or deleted files. (The number stays in use because inherited
//!   objects may still close it.)
//! - A fork waits for every [`ForkGuard`] and for SQLite's static mutexes, so the child sees
//!   consistent state. If that wait times out, the child may not open any node.
//! - SQLite in the child would trust its stale state for the databases open in the parent, so the
//!   child can only be a client of those nodes: see [`check_may_own`].

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::descriptors::{above_standard, is_above_standard};
use super::file_id::FileId;
use crate::clock;
use crate::error::{Error, ErrorCode, Result};
use crate::sync::Mutex;

/// How long a fork waits, at most.
const FORK_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_micros(50);

/// Higher descriptors are not tracked, so children inherit them.
const MAX_DESCRIPTORS: usize = 1 << 17;
/// One bit per descriptor.
static CLOSE_ON_FORK: [AtomicU64; MAX_DESCRIPTORS / 64] =
    [const { AtomicU64::new(0) }; MAX_DESCRIPTORS / 64];
/// The [`fingerprint`] of each of those. The application may close all descriptors, and a number is
/// then its own when it opens the next file.
static FINGERPRINTS: [AtomicU32; MAX_DESCRIPTORS] = [const { AtomicU32::new(0) }; MAX_DESCRIPTORS];

/// Tells the open files of a process apart, except for those without an inode of their own, such as
/// inotify's. It is async-signal-safe.
fn fingerprint(number: RawFd) -> u32 {
    let fold = |FileId { device, inode }| (inode ^ device.wrapping_mul(0x9e37_79b9)) as u32;
    FileId::of_descriptor(number).map_or(0, fold)
}

static OPEN_DESCRIPTORS: AtomicUsize = AtomicUsize::new(0);

/// The number of [`CloseOnFork`] descriptors, which are nearly all of ours.
pub fn open_descriptors() -> usize {
    OPEN_DESCRIPTORS.load(Ordering::SeqCst)
}

/// A descriptor that forked children do not inherit.
#[derive(Debug)]
pub struct CloseOnFork<T> {
    // Drop order matters: unregister before closing, as the number may be reused, with no fork in
    // between.
    _mark: Mark,
    inner: T,
    _closed: Closed,
}

/// Releases the [`ForkGuard`] acquired when the [`Mark`] was dropped.
#[derive(Debug)]
struct Closed;

impl Drop for Closed {
    fn drop(&mut self) {
        drop(ForkGuard(std::marker::PhantomData));
    }
}

#[derive(Debug)]
struct Mark(RawFd);

impl<T: AsRawFd> CloseOnFork<T> {
    fn keep(inner: T) -> CloseOnFork<T> {
        install();
        OPEN_DESCRIPTORS.fetch_add(1, Ordering::SeqCst);
        let number = inner.as_raw_fd();
        if let Some(bits) = CLOSE_ON_FORK.get(number as usize / 64) {
            FINGERPRINTS[number as usize].store(fingerprint(number), Ordering::SeqCst);
            bits.fetch_or(1 << (number % 64), Ordering::SeqCst);
        }
        CloseOnFork { _mark: Mark(number), inner, _closed: Closed }
    }
}

impl<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd> CloseOnFork<T> {
    /// Registers a file. Call this before locking it. See also [`above_standard`].
    pub fn new(opened: T) -> std::io::Result<CloseOnFork<T>> {
        above_standard(opened).map(CloseOnFork::keep)
    }
}

impl<T: AsRawFd> CloseOnFork<T> {
    /// Like [`CloseOnFork::new`], for a socket that must be taken `out` of tokio and put back
    /// `into` it to be renumbered.
    pub(crate) fn moved<S: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(
        opened: T,
        out: impl FnOnce(T) -> std::io::Result<S>,
        into: impl FnOnce(S) -> std::io::Result<T>,
    ) -> std::io::Result<CloseOnFork<T>> {
        if is_above_standard(&opened) {
            return Ok(CloseOnFork::keep(opened));
        }
        out(opened).and_then(above_standard).and_then(into).map(CloseOnFork::keep)
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        std::mem::forget(ForkGuard::new());
        OPEN_DESCRIPTORS.fetch_sub(1, Ordering::SeqCst);
        if let Some(bits) = CLOSE_ON_FORK.get(self.0 as usize / 64) {
            bits.fetch_and(!(1 << (self.0 % 64)), Ordering::SeqCst);
        }
    }
}

impl<T> Deref for CloseOnFork<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for CloseOnFork<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

/// The numbers of forks in progress and of threads that hold a guard.
static FORKING: AtomicUsize = AtomicUsize::new(0);
static GUARDS: AtomicUsize = AtomicUsize::new(0);
/// This process was forked after the wait for guards and locks timed out.
static UNCLEAN_FORK: AtomicBool = AtomicBool::new(false);

thread_local! {
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Delays `fork()` until dropped. Hold it only briefly, and never while blocking.
pub struct ForkGuard(std::marker::PhantomData<*const ()>);

impl ForkGuard {
    pub fn new() -> ForkGuard {
        install();
        let depth = DEPTH.replace(DEPTH.get() + 1);
        if depth == 0 {
            GUARDS.fetch_add(1, Ordering::SeqCst);
            while FORKING.load(Ordering::SeqCst) > 0 {
                GUARDS.fetch_sub(1, Ordering::SeqCst);
                clock::block_for(POLL_INTERVAL);
                GUARDS.fetch_add(1, Ordering::SeqCst);
            }
        }
        ForkGuard(std::marker::PhantomData)
    }
}

impl Drop for ForkGuard {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
        if DEPTH.get() == 0 {
            GUARDS.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// Like `get_or_init`, but a forked child never sees initialization in progress.
pub fn once<T>(cell: &OnceLock<T>, make: impl FnOnce() -> T) -> &T {
    match cell.get() {
        Some(value) => value,
        None => {
            let _no_fork = ForkGuard::new();
            cell.get_or_init(make)
        }
    }
}

/// The directories that are open, and in which process.
static DIRECTORIES: Mutex<Vec<(FileId, u32)>> = Mutex::new(Vec::new());

/// Marks a data directory as open in this process, which forbids owning it in forked children.
#[derive(Debug)]
pub struct OpenDirectory(FileId, u32);

impl OpenDirectory {
    pub fn new(directory: FileId) -> OpenDirectory {
        let _no_fork = ForkGuard::new();
        let me = std::process::id();
        DIRECTORIES.lock().push((directory, me));
        OpenDirectory(directory, me)
    }
}

impl Drop for OpenDirectory {
    fn drop(&mut self) {
        let _no_fork = ForkGuard::new();
        let mut open = DIRECTORIES.lock();
        // Keep entries inherited from the parent.
        let mine =
            |entry: &(FileId, u32)| *entry == (self.0, self.1) && self.1 == std::process::id();
        if let Some(at) = open.iter().position(mine) {
            open.swap_remove(at);
        }
    }
}

/// # Errors
/// `CONFIG_IN_USE` if this process was forked from the directory's owner, or as
/// [`check_clean_fork`].
pub fn check_may_own(directory: FileId) -> Result<()> {
    check_clean_fork()?;
    let _no_fork = ForkGuard::new();
    let me = std::process::id();
    if DIRECTORIES.lock().iter().any(|(other, process)| *other == directory && *process != me) {
        return Err(forked(
            "while its parent owned this directory, so it can use the node only as a client of a \
             running owner",
        ));
    }
    Ok(())
}

/// # Errors
/// `CONFIG_IN_USE` if this process was forked while a guard or lock was held.
pub fn check_clean_fork() -> Result<()> {
    if UNCLEAN_FORK.load(Ordering::Relaxed) {
        return Err(forked("while another thread held a lock that every node needs"));
    }
    Ok(())
}

fn forked(when: &str) -> Error {
    let message = format!(
        "this process was forked {when}: fork before anything is opened, or start a fresh process \
         (exec; in Python multiprocessing's \"spawn\" method)"
    );
    Error::new(ErrorCode::ConfigInUse, message)
}

static FORKS: AtomicU64 = AtomicU64::new(0);

/// A number that increases whenever this process forks.
pub fn count() -> u64 {
    FORKS.load(Ordering::SeqCst)
}

/// External locks needed to open a database. `try_all` acquires all of them or none.
#[derive(Clone, Copy)]
pub struct Locks {
    pub try_all: fn() -> bool,
    pub release: fn(),
}

static LOCKS: OnceLock<Locks> = OnceLock::new();

/// Makes every fork wait for `locks`. Later calls have no effect.
pub fn wait_for(locks: Locks) {
    let _no_fork = ForkGuard::new();
    let _first = LOCKS.set(locks);
}

/// Registers the fork handlers. A fork can interrupt this; the child then registers them itself,
/// possibly a second time.
fn install() {
    const DONE: u32 = u32::MAX;
    /// `DONE`, the ID of the process that is registering, or 0.
    static INSTALLED: AtomicU32 = AtomicU32::new(0);
    loop {
        let found = INSTALLED.load(Ordering::SeqCst);
        if found == DONE {
            return;
        }
        let me = std::process::id();
        if found == me {
            clock::block_for(POLL_INTERVAL);
        } else if INSTALLED.compare_exchange(found, me, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        {
            // SAFETY: the handlers live as long as the process. The call fails only when out of
            // memory.
            unsafe { libc::pthread_atfork(Some(prepare), Some(in_parent), Some(in_child)) };
            return INSTALLED.store(DONE, Ordering::SeqCst);
        }
    }
}

thread_local! {
    /// Calls to [`prepare`] in this thread's fork that no parent or child handler has matched yet.
    static CALLED: Cell<u32> = const { Cell::new(0) };
    /// Whether this thread's fork finished waiting before the timeout.
    static READY: Cell<bool> = const { Cell::new(false) };
}

/// Whether this handler call matches the last outstanding [`prepare`].
fn is_last_call() -> bool {
    let left = CALLED.get().saturating_sub(1);
    CALLED.set(left);
    left == 0
}

unsafe extern "C" fn prepare() {
    if CALLED.replace(CALLED.get() + 1) > 0 {
        return;
    }
    FORKS.fetch_add(1, Ordering::SeqCst);
    FORKING.fetch_add(1, Ordering::SeqCst);
    let deadline = clock::now() + FORK_TIMEOUT;
    let mine = usize::from(DEPTH.get() > 0);
    let wait = |done: &dyn Fn() -> bool| loop {
        if done() {
            return true;
        }
        if clock::now() >= deadline {
            return false;
        }
        clock::block_for(POLL_INTERVAL);
    };
    let ready = wait(&|| GUARDS.load(Ordering::SeqCst) == mine)
        && wait(&|| LOCKS.get().is_none_or(|locks| (locks.try_all)()));
    READY.set(ready);
}

fn release() {
    if READY.get()
        && let Some(locks) = LOCKS.get()
    {
        (locks.release)();
    }
}

unsafe extern "C" fn in_parent() {
    if !is_last_call() {
        return;
    }
    release();
    FORKING.fetch_sub(1, Ordering::SeqCst);
}

/// Must be async-signal-safe.
unsafe extern "C" fn in_child() {
    if !is_last_call() {
        return;
    }
    release();
    if !READY.get() {
        UNCLEAN_FORK.store(true, Ordering::SeqCst);
    }
    GUARDS.store(usize::from(DEPTH.get() > 0), Ordering::SeqCst);
    FORKING.store(0, Ordering::SeqCst);
    // Another thread of the parent may have seen the increase of `prepare`.
    FORKS.fetch_add(1, Ordering::SeqCst);
    let mut null = Null(-1);
    for (index, bits) in CLOSE_ON_FORK.iter().enumerate() {
        let mut left = bits.swap(0, Ordering::SeqCst);
        while left != 0 {
            let number = index * 64 + left.trailing_zeros() as usize;
            if fingerprint(number as RawFd) == FINGERPRINTS[number].load(Ordering::SeqCst) {
                null.replace(number as RawFd);
            }
            left &= left - 1;
        }
    }
}

/// The null device, opened when it is needed.
struct Null(RawFd);

impl Null {
    fn replace(&mut self, number: RawFd) {
        let open = || {
            // SAFETY: a C string, and no mode is needed.
            unsafe { libc::open(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC) }
        };
        if self.0 < 0 {
            self.0 = open();
        }
        // SAFETY: the calls take only integers, and a live `CloseOnFork` owns `number`.
        unsafe {
            if self.0 < 0 {
                // No descriptor is free, so release this one first.
                libc::close(number);
                self.0 = open();
            }
            if self.0 >= 0 && self.0 != number {
                libc::dup2(self.0, number);
                libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC);
            }
        }
    }
}
