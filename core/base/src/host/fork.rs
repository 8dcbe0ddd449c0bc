//! `fork()`: a child gets copies of all descriptors and of all locks, and none of the threads.
//!
//! - What would keep a lock, a port, a connection or a removed file alive in a child is an [`Own`]: the child
//!   gets the null device in its place. (Not a free number: what is copied of us may still close it.)
//! - What must be whole in a child is done while a [`Whole`] lives: a fork waits for it. So for the static
//!   mutexes of SQLite. Where one takes too long, the child may open nothing.
//! - SQLite in the child believes that it has the databases open that were open in its parent, and trusts
//!   its copy of their state. So a child opens none of their directories: [`OpenDirectory`].

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::descriptors::{above_standard, is_above_standard};
use super::file_id::FileId;
use crate::clock;
use crate::error::{Error, Result};
use crate::sync::Mutex;

/// How long a fork waits, at most.
const PATIENCE: Duration = Duration::from_secs(2);
const LOOK_AGAIN: Duration = Duration::from_micros(50);

/// Descriptors beyond this one are left to the child.
const NUMBERS: usize = 1 << 17;
/// One bit a descriptor.
static OWN: [AtomicU64; NUMBERS / 64] = [const { AtomicU64::new(0) }; NUMBERS / 64];

/// A descriptor that children do not keep.
#[derive(Debug)]
pub struct Own<T> {
    // Dropped in this order: once it is closed the number may be somebody else's, and no fork may come in between.
    _mark: Mark,
    inner: T,
    _closed: Closed,
}

/// Ends the [`Whole`] that dropping the [`Mark`] has begun.
#[derive(Debug)]
struct Closed;

impl Drop for Closed {
    fn drop(&mut self) {
        drop(Whole(std::marker::PhantomData));
    }
}

#[derive(Debug)]
struct Mark(RawFd);

impl<T: AsRawFd> Own<T> {
    fn keep(inner: T) -> Own<T> {
        install();
        let number = inner.as_raw_fd();
        if let Some(bits) = OWN.get(number as usize / 64) {
            bits.fetch_or(1 << (number % 64), Ordering::SeqCst);
        }
        Own { _mark: Mark(number), inner, _closed: Closed }
    }
}

impl<T: Into<OwnedFd> + From<OwnedFd> + AsRawFd> Own<T> {
    /// Takes a file, before anything is locked through it; see also [`above_standard`].
    pub fn new(opened: T) -> std::io::Result<Own<T>> {
        above_standard(opened).map(Own::keep)
    }
}

impl<T: AsRawFd> Own<T> {
    /// As [`Own::new`], for what must be taken `out` of a runtime, and put back `into` it, to get another
    /// number.
    pub(crate) fn moved<S: Into<OwnedFd> + From<OwnedFd> + AsRawFd>(
        opened: T,
        out: impl FnOnce(T) -> std::io::Result<S>,
        into: impl FnOnce(S) -> std::io::Result<T>,
    ) -> std::io::Result<Own<T>> {
        if is_above_standard(&opened) {
            return Ok(Own::keep(opened));
        }
        out(opened).and_then(above_standard).and_then(into).map(Own::keep)
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        std::mem::forget(Whole::new());
        if let Some(bits) = OWN.get(self.0 as usize / 64) {
            bits.fetch_and(!(1 << (self.0 % 64)), Ordering::SeqCst);
        }
    }
}

impl<T> Deref for Own<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for Own<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

/// Forks that are under way, and what they wait for.
static FORKING: AtomicUsize = AtomicUsize::new(0);
static WHOLE: AtomicUsize = AtomicUsize::new(0);
/// This process was forked in the middle of something.
static BROKEN: AtomicBool = AtomicBool::new(false);

thread_local! {
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// No fork comes while it lives. For moments only, and without waiting for anybody.
pub struct Whole(std::marker::PhantomData<*const ()>);

impl Whole {
    pub fn new() -> Whole {
        install();
        let depth = DEPTH.replace(DEPTH.get() + 1);
        if depth == 0 {
            WHOLE.fetch_add(1, Ordering::SeqCst);
            while FORKING.load(Ordering::SeqCst) > 0 {
                WHOLE.fetch_sub(1, Ordering::SeqCst);
                clock::block_for(LOOK_AGAIN);
                WHOLE.fetch_add(1, Ordering::SeqCst);
            }
        }
        Whole(std::marker::PhantomData)
    }
}

impl Drop for Whole {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
        if DEPTH.get() == 0 {
            WHOLE.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

/// As `get_or_init`, for what a child must find either made or not begun.
pub fn once<T>(cell: &OnceLock<T>, make: impl FnOnce() -> T) -> &T {
    match cell.get() {
        Some(value) => value,
        None => {
            let _whole = Whole::new();
            cell.get_or_init(make)
        }
    }
}

/// The directories that are open, and in which process.
static DIRECTORIES: Mutex<Vec<(FileId, u32)>> = Mutex::new(Vec::new());

/// A data directory that is open in this process, so in none of its children.
#[derive(Debug)]
pub struct OpenDirectory(FileId, u32);

impl OpenDirectory {
    /// # Errors
    /// `CONFIG_FORKED` where this process is a child of one that had the directory open when it forked.
    pub fn new(directory: FileId) -> Result<OpenDirectory> {
        check_whole()?;
        let _whole = Whole::new();
        let me = std::process::id();
        let mut open = DIRECTORIES.lock();
        let inherited = |(other, process): &(FileId, u32)| *other == directory && *process != me;
        if open.iter().any(inherited) {
            return Err(forked());
        }
        open.push((directory, me));
        Ok(OpenDirectory(directory, me))
    }
}

impl Drop for OpenDirectory {
    fn drop(&mut self) {
        let _whole = Whole::new();
        let mut open = DIRECTORIES.lock();
        // Not where it is a parent's, copied.
        let mine =
            |entry: &(FileId, u32)| *entry == (self.0, self.1) && self.1 == std::process::id();
        if let Some(at) = open.iter().position(mine) {
            open.swap_remove(at);
        }
    }
}

/// # Errors
/// `CONFIG_FORKED` where this process was forked in the middle of something, and may open nothing.
pub fn check_whole() -> Result<()> {
    if BROKEN.load(Ordering::Relaxed) { Err(forked()) } else { Ok(()) }
}

fn forked() -> Error {
    Error::config(
        "CONFIG_FORKED",
        "this process was forked while its parent had this directory open, and what it has copied of that \
         is of no use: open another directory, fork before anything is opened, or start a fresh process \
         (exec; in Python multiprocessing's \"spawn\" method)",
    )
}

/// Locks that are not ours, which opening a database takes: all or none, and how to let go of them.
#[derive(Clone, Copy)]
pub struct Locks {
    pub try_all: fn() -> bool,
    pub release: fn(),
}

static LOCKS: OnceLock<Locks> = OnceLock::new();

/// Has every fork wait for `locks`. Only the first call counts.
pub fn wait_for(locks: Locks) {
    let _whole = Whole::new();
    let _first = LOCKS.set(locks);
}

/// Has forks call what is below. Before that is so, nothing holds one up: a child may find that its parent was
/// about to, and then does it itself, maybe for the second time.
fn install() {
    const DONE: u32 = u32::MAX;
    /// Else the process that is about to, or 0.
    static INSTALLED: AtomicU32 = AtomicU32::new(0);
    loop {
        let found = INSTALLED.load(Ordering::SeqCst);
        if found == DONE {
            return;
        }
        let me = std::process::id();
        if found == me {
            clock::block_for(LOOK_AGAIN);
        } else if INSTALLED.compare_exchange(found, me, Ordering::SeqCst, Ordering::SeqCst).is_ok()
        {
            // SAFETY: they live as long as the process. It fails for want of memory only.
            unsafe { libc::pthread_atfork(Some(prepare), Some(in_parent), Some(in_child)) };
            return INSTALLED.store(DONE, Ordering::SeqCst);
        }
    }
}

thread_local! {
    /// How often the fork that this thread makes has called [`prepare`], and has yet to call what follows.
    static CALLED: Cell<u32> = const { Cell::new(0) };
    /// Whether the fork that this thread makes has all that it waited for.
    static READY: Cell<bool> = const { Cell::new(false) };
}

/// Whether this is the last of the calls that make up for those of [`prepare`].
fn is_last_call() -> bool {
    let left = CALLED.get().saturating_sub(1);
    CALLED.set(left);
    left == 0
}

unsafe extern "C" fn prepare() {
    if CALLED.replace(CALLED.get() + 1) > 0 {
        return;
    }
    FORKING.fetch_add(1, Ordering::SeqCst);
    let deadline = clock::now() + PATIENCE;
    let mine = usize::from(DEPTH.get() > 0);
    let wait = |done: &dyn Fn() -> bool| loop {
        if done() {
            return true;
        }
        if clock::now() >= deadline {
            return false;
        }
        clock::block_for(LOOK_AGAIN);
    };
    let ready = wait(&|| WHOLE.load(Ordering::SeqCst) == mine)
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

/// Only what is allowed in a signal handler is allowed here.
unsafe extern "C" fn in_child() {
    if !is_last_call() {
        return;
    }
    release();
    if !READY.get() {
        BROKEN.store(true, Ordering::SeqCst);
    }
    WHOLE.store(usize::from(DEPTH.get() > 0), Ordering::SeqCst);
    FORKING.store(0, Ordering::SeqCst);
    let mut null = Null(-1);
    for (index, bits) in OWN.iter().enumerate() {
        let mut left = bits.swap(0, Ordering::SeqCst);
        while left != 0 {
            null.replace((index * 64) as RawFd + left.trailing_zeros() as RawFd);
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
        // SAFETY: numbers are all that these take, and this one is ours: its `Own` lives.
        unsafe {
            if self.0 < 0 {
                // No number is free; this one will be.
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
