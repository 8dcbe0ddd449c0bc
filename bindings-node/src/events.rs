//! [`NativeEvents`]: the core's `EventStream` for JavaScript.

use std::sync::Arc;
use std::task::Poll;

use napi::bindgen_prelude::{Function, Null, Object};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi::{Env, Error, Result};
use napi_derive::napi;
use quorumlite::EventStream;

use crate::generated::Event;
use crate::runtime::runtime;

/// The native side of a stream of events.
#[napi]
pub struct NativeEvents {
    events: Arc<EventStream>,
}

impl NativeEvents {
    pub(crate) fn new(events: EventStream) -> Self {
        NativeEvents { events: Arc::new(events) }
    }
}

#[napi]
impl NativeEvents {
    /// Calls `callback` once `take` returns something. That does not keep the process alive.
    #[napi]
    pub fn ready(&self, callback: Function<'_, (), ()>) -> Result<()> {
        let wake = callback
            .build_threadsafe_function::<()>()
            .weak::<true>()
            .callee_handled::<false>()
            .build()?;
        let events = self.events.clone();
        let runtime = runtime().map_err(|e| Error::from_reason(e.to_string()))?;
        runtime.spawn(async move {
            events.ready().await;
            wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        });
        Ok(())
    }

    /// `{ value }`: the next event, or null at the end; `{}` where that is not known yet.
    #[napi]
    pub fn take<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let mut o = Object::new(env)?;
        match self.events.try_next() {
            Poll::Pending => {}
            Poll::Ready(None) => o.set("value", Null)?,
            Poll::Ready(Some(next)) => o.set("value", Event::from(next))?,
        }
        Ok(o)
    }

    /// Ends the stream. Further calls do nothing.
    #[napi]
    pub fn close(&self) {
        self.events.close();
    }
}
