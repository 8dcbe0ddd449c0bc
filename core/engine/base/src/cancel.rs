//! [`Cancel`]: a cancellation token for reads.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use tokio::sync::Notify;

use crate::error::{Error, ErrorCode, Result};
use crate::sync::Mutex;

/// Cancels the reads that were given this token (`ReadOptions::cancel`), whether queued or running,
/// locally or on the leader. They fail immediately with `Timeout`, code `CANCELLED`. Clones share
/// their state, cancellation is permanent, and any thread may use the token.
///
/// Dropping a read's future also cancels the read. Writes cannot be cancelled.
#[derive(Clone, Default)]
pub struct Cancel(Arc<Inner>);

#[derive(Default)]
struct Inner {
    state: AtomicU8,
    /// Set when the state is [`FAILED`].
    cause: OnceLock<Error>,
    /// Cancelling any parent cancels this token. Most have one, which needs no allocation.
    first_parent: Option<Cancel>,
    other_parents: Vec<Cancel>,
    check: Option<Check>,
    listeners: Mutex<Listeners>,
}

type Check = Box<dyn Fn() -> bool + Send + Sync>;
type Listener = Arc<dyn Fn() + Send + Sync>;

#[derive(Default)]
struct Listeners {
    next: u64,
    by_id: BTreeMap<u64, Listener>,
}

const ACTIVE: u8 = 0;
const CANCELLED: u8 = 1;
const CLOSED: u8 = 2;
const FAILED: u8 = 3;

impl Cancel {
    /// Creates a token that is not cancelled.
    pub fn new() -> Self {
        Cancel::default()
    }

    /// Creates a token that calls `should_continue` about 20 times a second on the thread running
    /// the read, and cancels when it returns false. For languages that must poll for signals.
    pub fn with_check(should_continue: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Cancel(Arc::new(Inner { check: Some(Box::new(should_continue)), ..Default::default() }))
    }

    /// Cancels all current and future reads that use this token.
    pub fn cancel(&self) {
        self.end(CANCELLED);
    }

    /// Whether this was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.reason().is_some()
    }

    /// Creates a token that is also cancelled when any of `parents` is.
    #[doc(hidden)]
    pub fn child<'a>(parents: impl IntoIterator<Item = &'a Cancel>) -> Self {
        let mut parents = parents.into_iter().cloned();
        let first_parent = parents.next();
        let other_parents = parents.collect();
        Cancel(Arc::new(Inner { first_parent, other_parents, ..Default::default() }))
    }

    fn parents(&self) -> impl Iterator<Item = &Cancel> {
        self.0.first_parent.iter().chain(&self.0.other_parents)
    }

    /// Like [`Cancel::cancel`], but the reads fail with [`Error::closed`].
    #[doc(hidden)]
    pub fn close(&self) {
        self.end(CLOSED);
    }

    /// Like [`Cancel::cancel`], but the reads fail with `cause`.
    #[doc(hidden)]
    pub fn fail(&self, cause: Error) {
        // The first cause wins.
        _ = self.0.cause.set(cause);
        self.end(FAILED);
    }

    fn end(&self, state: u8) {
        let _ = self.0.state.compare_exchange(ACTIVE, state, Ordering::AcqRel, Ordering::Acquire);
        // Call listeners without the lock: one may wake a thread that unregisters immediately.
        let listeners: Vec<_> = self.0.listeners.lock().by_id.values().cloned().collect();
        for listener in listeners {
            listener();
        }
    }

    /// The error that cancelled reads return, or `None` if not cancelled.
    #[doc(hidden)]
    #[inline]
    pub fn reason(&self) -> Option<Error> {
        if self.ended() { self.find_reason() } else { None }
    }

    #[cold]
    fn find_reason(&self) -> Option<Error> {
        match self.0.state.load(Ordering::Acquire) {
            ACTIVE => self.parents().find_map(Cancel::reason),
            CLOSED => Some(Error::closed()),
            FAILED => self.0.cause.get().cloned(),
            _ => Some(Error::new(
                ErrorCode::Cancelled,
                "the read was cancelled by its caller; nothing was changed",
            )),
        }
    }

    /// Whether the token is cancelled. Cheaper than [`Cancel::reason`].
    #[doc(hidden)]
    pub fn ended(&self) -> bool {
        let mut chain = std::iter::successors(Some(self), |token| token.0.first_parent.as_ref());
        chain.any(|Cancel(token)| {
            token.state.load(Ordering::Acquire) != ACTIVE
                || token.other_parents.iter().any(Cancel::ended)
        })
    }

    /// Runs the check callbacks of this token and its parents, which are application code.
    #[doc(hidden)]
    pub fn run_check(&self) {
        if self.0.check.as_ref().is_some_and(|should_continue| !should_continue()) {
            self.cancel();
        }
        for parent in self.parents() {
            parent.run_check();
        }
    }

    /// Calls `listener` on cancellation (immediately if already cancelled) until the guard is
    /// dropped. It may be called more than once, and a call in progress may outlast the guard.
    #[doc(hidden)]
    pub fn listen(&self, listener: Listener) -> ListenerGuard {
        let mut listening = ListenerGuard(Vec::new());
        self.register(&listener, &mut listening);
        if self.ended() {
            listener();
        }
        listening
    }

    fn register(&self, listener: &Listener, listening: &mut ListenerGuard) {
        let mut listeners = self.0.listeners.lock();
        let id = listeners.next;
        listeners.next += 1;
        listeners.by_id.insert(id, listener.clone());
        drop(listeners);
        listening.0.push((self.clone(), id));
        for parent in self.parents() {
            parent.register(listener, listening);
        }
    }

    /// Runs `work` until it completes or the token is cancelled.
    #[doc(hidden)]
    pub async fn unless<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        // Most work is ready at once, and needs no listener.
        let mut work = pin!(work);
        if !self.ended()
            && let Poll::Ready(result) = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await
        {
            return result;
        }
        let notify = Arc::new(Notify::new());
        let _listening = self.listen({
            let notify = notify.clone();
            Arc::new(move || notify.notify_one())
        });
        tokio::select! {
            biased;
            () = notify.notified() => Err(self.reason().unwrap_or_else(Error::closed)),
            result = work => result,
        }
    }

    /// Returns a guard that cancels the token when dropped.
    #[doc(hidden)]
    pub fn on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(self.clone())
    }

    /// Whether `other` is a clone of this token.
    #[doc(hidden)]
    pub fn is(&self, other: &Cancel) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    #[cfg(test)]
    pub(crate) fn listeners(&self) -> usize {
        self.0.listeners.lock().by_id.len()
    }
}

impl fmt::Debug for Cancel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cancel").field("cancelled", &self.ended()).finish_non_exhaustive()
    }
}

/// See [`Cancel::listen`].
#[must_use = "dropping this removes the listener"]
pub struct ListenerGuard(Vec<(Cancel, u64)>);

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        for (cancel, id) in &self.0 {
            cancel.0.listeners.lock().by_id.remove(id);
        }
    }
}

/// See [`Cancel::on_drop`].
#[must_use = "this cancels when it is dropped"]
pub struct CancelOnDrop(Cancel);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn cancelling_a_parent_cancels_its_children() {
        let handle = Cancel::new();
        let own = Cancel::new();
        let read = Cancel::child([&handle, &own]);
        let other = Cancel::child([&handle]);
        let calls = Arc::new(AtomicUsize::new(0));
        let listening = read.listen({
            let calls = calls.clone();
            Arc::new(move || {
                calls.fetch_add(1, Ordering::SeqCst);
            })
        });
        own.cancel();
        assert_eq!(calls.load(Ordering::SeqCst), 1);
        assert_eq!(read.reason().unwrap().code().as_str(), "CANCELLED");
        assert!(!other.is_cancelled() && !handle.is_cancelled());
        handle.close();
        assert_eq!(other.reason().unwrap().code().as_str(), "CLOSED");
        assert_eq!(calls.load(Ordering::SeqCst), 2);
        drop(listening);
        assert_eq!((read.listeners(), own.listeners(), handle.listeners()), (0, 0, 0));
        // A listener added after cancellation is called immediately.
        let late = calls.clone();
        drop(read.listen(Arc::new(move || {
            late.fetch_add(1, Ordering::SeqCst);
        })));
        assert_eq!(calls.load(Ordering::SeqCst), 3);
    }

    #[test]
    fn a_check_callback_can_cancel() {
        let asked = Cancel::with_check(|| false);
        let read = Cancel::child([&asked]);
        assert!(!read.ended());
        read.run_check();
        assert!(read.ended());
    }

    #[test]
    fn the_first_cause_is_reported() {
        let state = Cancel::new();
        let read = Cancel::child([&Cancel::new(), &state]);
        state.fail(Error::new(ErrorCode::ConfigInvalid, "first"));
        state.fail(Error::new(ErrorCode::ConfigInvalid, "second"));
        state.cancel();
        assert_eq!(read.reason().unwrap().message(), "first");
    }

    #[tokio::test]
    async fn cancellation_interrupts_a_wait() {
        let cancel = Cancel::new();
        let waits = cancel.unless(std::future::pending::<Result<()>>());
        let (error, ()) = tokio::join!(waits, async { cancel.cancel() });
        assert_eq!(error.unwrap_err().code().as_str(), "CANCELLED");
        let error = cancel.unless(async { Ok(()) }).await.unwrap_err();
        assert_eq!(error.code().as_str(), "CANCELLED");
    }
}
