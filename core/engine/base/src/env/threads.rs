//! Spawns threads that never receive the application's signals. Failure is an error, not a panic.

#[cfg(windows)]
#[path = "windows/threads.rs"]
mod windows;

use std::io;
#[cfg(unix)]
use std::mem::MaybeUninit;
use std::thread::{self, JoinHandle};

#[cfg(windows)]
pub(super) use windows::SignalsBlocked;

use crate::error::{Error, ErrorCode};
use crate::host::floats::StandardFloats;

/// Synchronous signals. Blocking these would make a fault kill the process silently.
#[cfg(unix)]
const FAULT_SIGNALS: [libc::c_int; 7] = [
    libc::SIGSEGV,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGTRAP,
    libc::SIGSYS,
    libc::SIGABRT,
];

/// The standard library's default stack size.
const STACK: usize = 2 << 20;

/// Starts a thread that blocks all asynchronous signals. All our threads start here; otherwise they
/// would receive signals that the application has blocked in its own threads.
///
/// # Errors
/// The OS cannot create another thread.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    spawn_with_stack(name, STACK, work)
}

/// As `spawn`, for the threads of the language bindings.
///
/// # Errors
/// `Unavailable` (`OUT_OF_RESOURCES`).
pub fn start<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, Error> {
    spawn(name, work).map_err(spawn_error)
}

/// Like [`spawn`], with a stack of `stack` bytes. Untouched stack pages use no memory.
pub fn spawn_with_stack<T: Send + 'static>(
    name: &str,
    stack: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    // A new thread inherits its creator's signal mask.
    let _blocked = SignalsBlocked::new();
    // The new thread logs within its creator's span.
    let span = tracing::Span::current();
    #[allow(clippy::disallowed_methods)]
    thread::Builder::new().name(name.to_owned()).stack_size(stack).spawn(move || {
        let _standard = StandardFloats::new();
        span.in_scope(work)
    })
}

/// Calls `start` with signals blocked, so that threads started by a library inherit our mask.
pub fn with_signals_blocked<T>(start: impl FnOnce() -> T) -> T {
    let _blocked = SignalsBlocked::new();
    start()
}

/// Converts an error from [`spawn`].
pub fn spawn_error(e: io::Error) -> Error {
    Error::new(
        ErrorCode::OutOfResources,
        format!(
            "this process cannot create more threads ({e}): raise its limit (ulimit -u, or that \
             of its container), or use fewer threads"
        ),
    )
    .with_source(e)
}

/// The system's id of the calling thread.
pub(super) fn id() -> i32 {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    // SAFETY: no preconditions. (glibc has a function for it only since 2.30.)
    return unsafe { libc::syscall(libc::SYS_gettid) } as i32;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    0
}

/// Waits until the kernel has reaped a joined thread, which counts towards limits until then.
pub(super) fn wait_for_exit(id: i32) {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    // SAFETY: signal 0 only asks whether there is such a thread in this process.
    while unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), id, 0) } == 0 {
        thread::yield_now();
    }
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let _ = id;
}

/// Permanently blocks the signals in the calling thread.
pub(super) fn block_signals() {
    #[cfg(unix)]
    std::mem::forget(SignalsBlocked::new());
}

/// Blocks signals in the current thread until dropped.
#[cfg(unix)]
pub(super) struct SignalsBlocked {
    before: libc::sigset_t,
    _this_thread: std::marker::PhantomData<*const ()>,
}

#[cfg(unix)]
impl SignalsBlocked {
    pub(super) fn new() -> SignalsBlocked {
        let mut blocked = MaybeUninit::<libc::sigset_t>::uninit();
        let mut before = MaybeUninit::<libc::sigset_t>::uninit();
        // SAFETY: both sets are initialized before they are read.
        let before = unsafe {
            libc::sigfillset(blocked.as_mut_ptr());
            for signal in FAULT_SIGNALS {
                libc::sigdelset(blocked.as_mut_ptr(), signal);
            }
            libc::sigemptyset(before.as_mut_ptr());
            libc::pthread_sigmask(libc::SIG_BLOCK, blocked.as_ptr(), before.as_mut_ptr());
            before.assume_init()
        };
        SignalsBlocked { before, _this_thread: std::marker::PhantomData }
    }
}

#[cfg(unix)]
impl Drop for SignalsBlocked {
    fn drop(&mut self) {
        // SAFETY: the set is this thread's previous mask.
        unsafe {
            libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.before, std::ptr::null_mut());
        }
    }
}
