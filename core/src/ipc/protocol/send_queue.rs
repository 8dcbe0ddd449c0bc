//! [`SendQueue`]: the sending half of a connection, which any thread can use without waiting.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::sync::Mutex;
use tokio::io::Interest;
use tokio::sync::Notify;

/// Writes frames in order: on the sender's thread if the socket has room, else in
/// [`SendQueue::run`].
pub(crate) struct SendQueue {
    state: Mutex<State>,
    queued: Notify,
    flushed: Notify,
}

#[derive(Default)]
struct State {
    /// `None` after closing or a failed write.
    stream: Option<Arc<Stream>>,
    frames: VecDeque<Bytes>,
    unsent_bytes: usize,
}

impl SendQueue {
    pub(crate) fn new(stream: Arc<Stream>) -> SendQueue {
        let state = Mutex::new(State { stream: Some(stream), ..State::default() });
        SendQueue { state, queued: Notify::new(), flushed: Notify::new() }
    }

    /// Returns false if the peer will certainly not receive `frame`.
    pub(crate) fn send(&self, frame: Vec<u8>) -> bool {
        let mut state = self.state.lock();
        if state.stream.is_none() {
            return false;
        }
        state.unsent_bytes += frame.len();
        state.frames.push_back(frame.into());
        if state.frames.len() == 1 && !state.flush() {
            self.queued.notify_one();
        }
        state.stream.is_some()
    }

    /// Writes the queued frames until the runtime shuts down. A failed write does not end it,
    /// because the peer's last messages must still be read.
    pub(crate) async fn run(&self, stream: &Stream) {
        while stream.ready(Interest::WRITABLE).await.is_ok() {
            let is_empty = self.state.lock().flush();
            self.flushed.notify_waiters();
            if is_empty {
                self.queued.notified().await;
            }
        }
    }

    /// Waits until at most `bytes` are unsent.
    pub(crate) async fn drained_to(&self, bytes: usize) {
        loop {
            let flushed = self.flushed.notified();
            if self.state.lock().unsent_bytes <= bytes {
                return;
            }
            flushed.await;
        }
    }

    /// Discards the unsent frames and all later ones.
    pub(crate) fn close(&self) {
        *self.state.lock() = State::default();
        self.flushed.notify_waiters();
    }
}

impl State {
    /// Writes as much as possible. Returns whether the queue is empty.
    fn flush(&mut self) -> bool {
        while let (Some(stream), Some(frame)) = (&self.stream, self.frames.front_mut()) {
            match stream.try_write(frame) {
                Ok(written) => {
                    self.unsent_bytes -= written;
                    frame.advance(written);
                    if frame.is_empty() {
                        self.frames.pop_front();
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                Err(_) => *self = State::default(),
            }
        }
        true
    }
}
