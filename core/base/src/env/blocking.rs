//! Work that may block, beside the tasks of the runtime.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tokio::sync::oneshot::{Receiver, channel};

use crate::host::floats::StandardFloats;
use crate::sync::Mutex;

/// Does `work` on a thread of the runtime's that may block, beginning at once. The result comes through
/// what it returns (an error there: `work` has panicked); dropping that does not end the work.
///
/// Where the application's own runtime has no such thread and gets none, tokio panics. Then the calling
/// thread does it: closing a node, above all, must come to its end. (With [`super::runtime::runtime`] there always
/// are such threads.)
pub fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Receiver<T> {
    let (result, receiver) = channel();
    let work = move || {
        let _standard = StandardFloats::new();
        drop(result.send(work()));
    };
    // Tokio leaves in its queue what it has not started, and a thread may still come for it.
    let work = Arc::new(Mutex::new(Some(work)));
    let queued = work.clone();
    let take = |work: &Mutex<Option<_>>| work.lock().take();
    #[allow(clippy::disallowed_methods)]
    let started = catch_unwind(AssertUnwindSafe(|| {
        tokio::task::spawn_blocking(move || take(&queued).map(|work| work()))
    }));
    if started.is_err()
        && let Some(work) = take(&work)
    {
        work();
    }
    receiver
}
