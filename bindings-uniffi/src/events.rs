//! [`NativeEvents`]: the core's `EventStream`.

use std::sync::Arc;

use quorumlite::EventStream;

use crate::generated::Event;
use crate::operation::{Result, cancellable};

/// The native handle of a stream of events.
#[derive(uniffi::Object)]
pub struct NativeEvents {
    events: Arc<EventStream>,
}

impl NativeEvents {
    pub(crate) fn new(events: EventStream) -> Arc<Self> {
        Arc::new(NativeEvents { events: Arc::new(events) })
    }
}

#[uniffi::export]
impl NativeEvents {
    /// Waits for the next event; `None` at the end. `end` interrupts the wait.
    pub async fn next(&self) -> Result<Option<Event>> {
        let events = self.events.clone();
        let next = cancellable(async move { Ok(events.next().await) }).await?;
        Ok(next.map(Into::into))
    }

    /// Closes the stream and wakes its reader. Idempotent. (UniFFI reserves the name `close`.)
    pub fn end(&self) {
        self.events.close();
    }
}
