//! [`NativeEvents`]: the core's `EventStream` for JavaScript.

use std::sync::Arc;
use std::task::Poll;

use napi::Result;
use napi::bindgen_prelude::Function;
use napi_derive::napi;
use quorumlite::EventStream;

use crate::generated::Event;
use crate::outcome::Lazy;
use crate::runtime::call_after;
use crate::ts;

/// The native side of a stream of events.
#[napi]
pub struct NativeEvents {
    pub(crate) events: Arc<EventStream>,
}

#[napi]
impl NativeEvents {
    /// Calls `callback` once `take` returns something.
    #[napi]
    pub fn ready(&self, callback: Function<'_, (), ()>) -> Result<()> {
        let events = self.events.clone();
        call_after(async move { events.ready().await }, callback)
    }

    /// `{ value }`: the next event, or null at the end; `{}` where that is not known yet.
    #[napi]
    pub fn take(&self) -> ts::NativeNextEvent {
        let next = self.events.try_next();
        Lazy::object(move |o| match next {
            Poll::Pending => Ok(()),
            Poll::Ready(next) => o.set("value", next.map(Event::from)),
        })
    }

    /// Ends the stream. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.events.close();
    }
}
