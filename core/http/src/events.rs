//! [`EventLog`]: the node's recent events, for clients that poll.

use std::collections::VecDeque;
use std::time::SystemTime;

use quorumlite::Node;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::json::unix_ms;

const CAPACITY: usize = 100;

/// The latest events since the server started. It is the field `events` of `AppState`.
#[derive(Clone)]
pub struct EventLog(watch::Receiver<VecDeque<Value>>);

impl EventLog {
    /// Records events on the current runtime, until the node closes or all clones are dropped.
    pub fn start(node: &Node) -> EventLog {
        let (log, reader) = watch::channel(VecDeque::new());
        // A closed node has no events.
        let Ok(events) = node.events() else { return EventLog(reader) };
        tokio::spawn(async move {
            for id in 1_u64.. {
                let event = tokio::select! {
                    Some(event) = events.next() => event,
                    () = log.closed() => return,
                };
                log.send_modify(|log| {
                    if log.len() == CAPACITY {
                        log.pop_front();
                    }
                    log.push_back(json!({
                        "id": id,
                        "time_ms": unix_ms(SystemTime::now()),
                        "kind": event.kind.as_str(),
                        "node_id": event.node_id,
                        "message": event.message,
                    }));
                });
            }
        });
        EventLog(reader)
    }

    /// The events as a JSON array, oldest first.
    pub(super) fn to_json(&self) -> Value {
        self.0.borrow().iter().cloned().collect()
    }
}
