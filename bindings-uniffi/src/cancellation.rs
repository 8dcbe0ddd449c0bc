//! [`Cancellation`]: cancels a call from Kotlin or Swift. Dropping the future does not work: Swift
//! keeps the call of a cancelled task, and when Kotlin drops a call, UniFFI (as of 0.32) leaks its
//! result, such as an open node.

use std::future::Future;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::operation::Result;

/// Cancels one call, such as an open or a read. Calls that do not take one run to completion.
#[derive(Default, uniffi::Object)]
pub struct Cancellation {
    cancelled: Notify,
}

#[uniffi::export]
impl Cancellation {
    /// Creates a token for one call.
    #[uniffi::constructor]
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Cancels the call, even if it has not started.
    pub fn cancel(&self) {
        // `Notify` stores the notification until it is awaited.
        self.cancelled.notify_one();
    }
}

impl Cancellation {
    /// Runs `call`. On cancellation, drops it and returns `None`.
    pub(crate) async fn run<T>(&self, call: impl Future<Output = Result<T>>) -> Result<Option<T>> {
        tokio::select! {
            biased;
            outcome = call => outcome.map(Some),
            () = self.cancelled.notified() => Ok(None),
        }
    }
}
