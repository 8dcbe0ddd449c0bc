//! [`Event`] and [`EventStream`]: notifications of changes in a node and its cluster.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use futures_util::Stream;
use tokio::sync::Notify;

use crate::cancel::{Cancel, CancelOnDrop, ListenerGuard};
use crate::sync::Mutex;

/// Events buffered per stream. On overflow the oldest are dropped.
const CAPACITY: usize = 256;

/// The type of an event. Later releases may add types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum EventKind {
    /// The leader or its term changed, or there is no leader.
    LeaderChanged,
    /// A node joined the cluster.
    MemberJoined,
    /// A node was removed from the cluster.
    MemberRemoved,
    /// A member's address or role changed.
    MemberChanged,
    /// A member stopped responding to this node.
    PeerUnreachable,
    /// An unreachable member responds again.
    PeerReachable,
    /// This node failed and must be reopened.
    Stopped,
    /// A node started receiving a snapshot.
    SnapshotBegun,
    /// A node replaced its database with a snapshot.
    SnapshotInstalled,
    /// This node uploaded a full backup: see `Config::backups`.
    BackupMade,
    /// Uploading a backup or the log failed and will be retried.
    BackupFailed,
    /// This node is short of space, its replica is damaged, a member is slow, or the voters'
    /// options differ.
    Alarm,
    /// The cause of an earlier alarm is gone.
    AlarmCleared,
    /// A write of the outbox was added, applied, rejected or dismissed.
    OutboxChanged,
    /// This dial-out replica has connected to a member.
    Connected,
    /// This dial-out replica has lost its connection.
    Disconnected,
    /// This stream's buffer overflowed and its oldest events were dropped.
    Missed,
}

enum_names!(EventKind {
    LeaderChanged = "leader_changed",
    MemberJoined = "member_joined",
    MemberRemoved = "member_removed",
    MemberChanged = "member_changed",
    PeerUnreachable = "peer_unreachable",
    PeerReachable = "peer_reachable",
    Stopped = "stopped",
    SnapshotBegun = "snapshot_begun",
    SnapshotInstalled = "snapshot_installed",
    BackupMade = "backup_made",
    BackupFailed = "backup_failed",
    Alarm = "alarm",
    AlarmCleared = "alarm_cleared",
    OutboxChanged = "outbox_changed",
    Connected = "connected",
    Disconnected = "disconnected",
    Missed = "missed",
});

/// A change on a node or in its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// The type of the event.
    pub kind: EventKind,
    /// The ID of the node concerned, such as the new leader or an unreachable member.
    pub node_id: Option<String>,
    /// The leader's Raft term.
    pub term: Option<u64>,
    /// The log index of a backup.
    pub index: Option<u64>,
    /// The number of events dropped, if the kind is [`EventKind::Missed`].
    pub missed: u64,
    /// A human-readable description.
    pub message: String,
}

impl Event {
    #[doc(hidden)]
    pub fn new(kind: EventKind, message: impl Into<String>) -> Event {
        Event { kind, node_id: None, term: None, index: None, missed: 0, message: message.into() }
    }

    #[doc(hidden)]
    pub fn about(mut self, node_id: &str) -> Event {
        self.node_id = Some(node_id.to_owned());
        self
    }

    #[doc(hidden)]
    pub fn in_term(mut self, term: u64) -> Event {
        self.term = Some(term);
        self
    }

    #[doc(hidden)]
    pub fn at(mut self, index: u64) -> Event {
        self.index = Some(index);
        self
    }

    fn missed(count: u64) -> Event {
        let message = format!("{count} events were dropped before they were read: see status()");
        Event { missed: count, ..Event::new(EventKind::Missed, message) }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Broadcasts events. Clones share their subscribers.
#[derive(Clone, Default)]
pub struct Events(Arc<Mutex<Vec<Weak<Queue>>>>);

impl Events {
    /// Sends `event` to all subscribers without blocking.
    pub fn send(&self, event: Event) {
        self.0.lock().retain(|queue| match queue.upgrade() {
            Some(queue) => {
                queue.push(event.clone());
                true
            }
            None => false,
        });
    }

    /// Returns a stream that starts with `first` and ends when `closing` is cancelled.
    pub fn subscribe(&self, first: Vec<Event>, closing: &Cancel) -> EventStream {
        let queue = Arc::new(Queue::default());
        queue.waiting.lock().events.extend(first);
        self.0.lock().push(Arc::downgrade(&queue));
        let ends = queue.clone();
        let listening = closing.listen(Arc::new(move || ends.end()));
        EventStream { queue, _listening: listening, producer: Mutex::new(None) }
    }
}

/// One subscriber's buffer.
#[derive(Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    changed: Notify,
}

#[derive(Default)]
struct Waiting {
    events: VecDeque<Event>,
    missed: u64,
    ended: bool,
    waker: Option<Waker>,
}

impl Waiting {
    fn is_ready(&self) -> bool {
        self.missed > 0 || !self.events.is_empty() || self.ended
    }

    /// `Some(None)` at the end of the stream; `None` if no event is ready yet.
    fn next(&mut self) -> Option<Option<Event>> {
        if self.missed > 0 {
            return Some(Some(Event::missed(std::mem::take(&mut self.missed))));
        }
        match self.events.pop_front() {
            Some(event) => Some(Some(event)),
            None => self.ended.then_some(None),
        }
    }
}

impl Queue {
    fn push(&self, event: Event) {
        self.change(|waiting| {
            if waiting.events.len() >= CAPACITY {
                waiting.events.pop_front();
                waiting.missed += 1;
            }
            waiting.events.push_back(event);
        });
    }

    fn end(&self) {
        self.change(|waiting| waiting.ended = true);
    }

    fn change(&self, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = self.waiting.lock();
        if !waiting.ended {
            change(&mut waiting);
        }
        let waker = waiting.waker.take();
        drop(waiting);
        self.changed.notify_waiters();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A node's events, from `Node::events`. Implements [`Stream`] and may be used from any thread.
/// With several consumers, each event goes to one of them.
///
/// A slow consumer never blocks the node. The stream buffers 256 events, then drops the oldest and
/// reports their number in an [`EventKind::Missed`] event.
pub struct EventStream {
    queue: Arc<Queue>,
    _listening: ListenerGuard,
    producer: Mutex<Option<CancelOnDrop>>,
}

impl EventStream {
    /// Cancels `producer` when this stream is closed or dropped.
    #[doc(hidden)]
    pub fn with_producer(self, producer: &Cancel) -> EventStream {
        *self.producer.lock() = Some(producer.on_drop());
        self
    }

    /// Waits for the next event. Returns `None` once the node or the stream is closed. Cancel safe.
    pub async fn next(&self) -> Option<Event> {
        loop {
            self.ready().await;
            // Another consumer may have taken the event.
            if let Poll::Ready(next) = self.try_next() {
                return next;
            }
        }
    }

    /// Waits until [`EventStream::try_next`] is ready, without consuming an event. For languages in
    /// which cancelling a completed wait would lose its result.
    pub async fn ready(&self) {
        loop {
            // Register before checking, so that no notification is missed.
            let changed = self.queue.changed.notified();
            if self.queue.waiting.lock().is_ready() {
                return;
            }
            changed.await;
        }
    }

    /// The next event without waiting, or `Ready(None)` at the end of the stream.
    pub fn try_next(&self) -> Poll<Option<Event>> {
        self.queue.waiting.lock().next().map_or(Poll::Pending, Poll::Ready)
    }

    /// Closes the stream. Idempotent, and callable from any thread.
    pub fn close(&self) {
        self.queue.end();
        drop(self.producer.lock().take());
        let mut waiting = self.queue.waiting.lock();
        (waiting.events, waiting.missed) = Default::default();
    }
}

impl Stream for EventStream {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        let mut waiting = self.queue.waiting.lock();
        match waiting.next() {
            Some(next) => Poll::Ready(next),
            None => {
                waiting.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl fmt::Debug for EventStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventStream").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;

    use super::*;

    fn event(index: u64) -> Event {
        Event::new(EventKind::BackupMade, "").at(index)
    }

    #[tokio::test]
    async fn a_slow_consumer_does_not_block_and_learns_how_many_events_it_missed() {
        let events = Events::default();
        let closing = Cancel::new();
        let stream = events.subscribe(vec![event(0)], &closing);
        let sent = CAPACITY as u64 + 44;
        for index in 1..=sent {
            events.send(event(index));
        }
        let missed = stream.next().await.unwrap();
        assert_eq!((missed.kind, missed.missed), (EventKind::Missed, 45));
        for index in 45..=sent {
            assert_eq!(stream.next().await, Some(event(index)));
        }
        // Events buffered before the close are still delivered.
        events.send(event(7));
        closing.close();
        events.send(event(8));
        assert_eq!(stream.next().await, Some(event(7)));
        assert_eq!(stream.next().await, None);
        assert_eq!(events.subscribe(vec![], &closing).next().await, None);
    }

    #[tokio::test]
    async fn a_waiting_consumer_is_woken_by_an_event_and_by_close() {
        let events = Events::default();
        let closing = Cancel::new();
        let mut stream = events.subscribe(vec![], &closing);
        let (one, ()) = tokio::join!(stream.next(), async { events.send(event(1)) });
        assert_eq!(one, Some(event(1)));
        let (two, ()) = tokio::join!(StreamExt::next(&mut stream), async { events.send(event(2)) });
        assert_eq!(two, Some(event(2)));
        let (none, ()) = tokio::join!(stream.next(), async { stream.close() });
        assert_eq!(none, None);
        drop(stream);
        events.send(event(3));
        assert!(events.0.lock().is_empty());
        assert_eq!(closing.listeners(), 0);
    }
}
