//! A client's event streams. A task copies events from a stream in the owner, and subscribes again
//! after a takeover.

use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::events::{EventStream, Events};

use super::{Link, RemoteNode, RemoteObject};
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::{Empty, Reply, reply, request};

/// The delay before repeating a call that the owner has refused.
const RETRY_DELAY: Duration = Duration::from_millis(100);

impl RemoteNode {
    pub(crate) fn events(&self) -> Result<EventStream> {
        self.handle().check_open()?;
        let events = Events::default();
        let stop = Cancel::child([&self.handle().closing]);
        let stream = events.subscribe(Vec::new(), &stop).with_producer(&stop);
        // Subscribe before returning, so that the events of the caller's next call are included.
        let link = self.last_link();
        let subscribe = request::Body::from(Call::Events(Empty {}));
        let first = created(&link, link.call_blocking(&subscribe));
        self.keep_object(subscribe, first, stop, move |source| copy(source, events.clone()));
        Ok(stream)
    }

    /// Runs `work` on an object in the background, and again on a new one from `create` whenever it
    /// returns. Ends with `stop` or the handle, which it does not keep open, and cancels `stop`.
    pub(crate) fn keep_object<F: Future<Output = ()> + Send + 'static>(
        &self,
        create: request::Body,
        mut object: Option<RemoteObject>,
        stop: Cancel,
        mut work: impl FnMut(RemoteObject) -> F + Send + 'static,
    ) {
        let attachment = self.attachment();
        let repeat = async move {
            loop {
                if let Some(object) = object {
                    let link = object.link.clone();
                    work(object).await;
                    _ = env::timeout(RETRY_DELAY, link.ended()).await;
                }
                let Ok(link) = attachment.link(env::now() + env::FOREVER).await else {
                    return Ok(());
                };
                object = created(&link, link.call(&create, None).await.ok());
                if object.is_none() {
                    _ = env::timeout(RETRY_DELAY, link.ended()).await;
                }
            }
        };
        self.handle().runtime.spawn(async move {
            _ = stop.unless(repeat).await;
            stop.cancel();
        });
    }
}

fn created(link: &Link, reply: Option<Reply>) -> Option<RemoteObject> {
    reply.filter(|reply| reply.created != 0).map(|reply| link.object(reply.created))
}

async fn copy(source: RemoteObject, events: Events) {
    let next = request::Body::from(Call::NextEvent(source.id));
    // A call that timed out could still consume an event.
    while let Ok(Reply { body: Some(reply::Body::Event(event)), .. }) =
        source.link.call(&next, Some(env::FOREVER)).await
    {
        if let Some(event) = event.into_event() {
            events.send(event);
        }
    }
}
