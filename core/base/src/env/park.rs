//! Blocks on a future from a thread outside the runtime.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Instant;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Why [`park_until`] returned before the future completed.
#[derive(Debug, PartialEq, Eq)]
pub enum ParkError {
    Stopped,
    TimedOut,
}

/// Blocks on `future` until `deadline`, or until the thread is unparked and `should_stop` returns
/// true.
pub fn park_until<T>(
    future: impl Future<Output = T>,
    deadline: Option<Instant>,
    should_stop: impl Fn() -> bool,
) -> Result<T, ParkError> {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    let mut cx = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return Ok(value);
        }
        if should_stop() {
            return Err(ParkError::Stopped);
        }
        let Some(deadline) = deadline else {
            std::thread::park();
            continue;
        };
        let left = deadline.saturating_duration_since(super::now());
        if left.is_zero() {
            return Err(ParkError::TimedOut);
        }
        std::thread::park_timeout(left);
    }
}
