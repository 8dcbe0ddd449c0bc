//! [`NativeEvents`]: the core's `EventStream`.

use std::sync::Arc;

use quorumlite::EventStream;

use crate::generated::Event;
use crate::operation::{Result, abandonable};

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
    /// Waits for the next event; none at the end. `end` ends the waiting, too.
    pub async fn next(&self) -> Result<Option<Event>> {
        let events = self.events.clone();
        let next = abandonable(async move { Ok(events.next().await) }).await?;
        Ok(next.map(Into::into))
    }

    /// Ends the stream; who waits for an event is told. Again is harmless. (`close` is UniFFI's name of the
    /// destructor.)
    pub fn end(&self) {
        self.events.close();
    }
}
