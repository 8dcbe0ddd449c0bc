//! Tells the VFS of Ctrl-C while a statement of `sqlite3` waits for the node.
//!
//! Python can be asked about signals only with the GIL. The VFS must not take that, because the
//! thread that has it may be waiting for the same connection's mutex. So SIGINT is counted on its
//! way to Python's handler.

use std::cell::Cell;
use std::ffi::c_int;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

type Handler = extern "C" fn(c_int);

/// The only handler that is ever wrapped. A later one may itself call ours.
static WRAPPED: OnceLock<Handler> = OnceLock::new();
static COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_WATCHING: Cell<bool> = const { Cell::new(false) };
}

extern "C" fn count_and_forward(signal: c_int) {
    if let Some(handler) = WRAPPED.get() {
        handler(signal);
    }
    COUNT.fetch_add(1, Ordering::Release);
}

/// Must be called on Python's main thread, which is the only one that may set handlers.
pub(crate) fn watch() {
    IS_WATCHING.set(true);
    quorumlite::driver::interrupt_on_signals(|| {
        if IS_WATCHING.get() { COUNT.load(Ordering::Acquire) } else { 0 }
    });
    // SAFETY: all zeros is a valid `sigaction`. Without `SA_SIGINFO`, a value other than the two
    // constants is the address of a `Handler`. Ours adds only atomic operations to that one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        if libc::sigaction(libc::SIGINT, null(), &raw mut action) != 0
            || action.sa_flags & libc::SA_SIGINFO != 0
            || [libc::SIG_DFL, libc::SIG_IGN].contains(&action.sa_sigaction)
        {
            return;
        }
        let current = std::mem::transmute::<libc::sighandler_t, Handler>(action.sa_sigaction);
        if *WRAPPED.get_or_init(|| current) as libc::sighandler_t == action.sa_sigaction {
            action.sa_sigaction = count_and_forward as Handler as libc::sighandler_t;
            libc::sigaction(libc::SIGINT, &raw const action, null_mut());
        }
    }
}
