//! [`RequestIds`]: identifies each write, so that retries are applied only once.

use std::collections::VecDeque;
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_system::{Fence, proto};

use quorumlite_base::random::random_id;

/// Assigns request IDs and tracks which have completed (the client side of RIFL, Lee et al., SOSP
/// 2015).
pub struct RequestIds {
    instance: u128,
    window: Mutex<Window>,
}

struct Window {
    client: u128,
    /// All writes below this are answered.
    floor: u64,
    /// The completion flags from `floor` on. The first is false.
    answered: VecDeque<bool>,
}

/// Switch to a new client ID when a write is still pending after this many later ones. Replicas
/// keep twice as many results for each client, and would reject it as expired.
const MAX_WINDOW: u64 = 8192;

/// The ID of one write. Dropping it marks the write as completed.
pub struct RequestId {
    /// `None` if another process tracks its completion.
    request_ids: Option<Arc<RequestIds>>,
    client: u128,
    sequence: u64,
    /// The answers of all writes below this were seen when it began.
    acked_below: u64,
}

/// A request ID that another process created, so that it outlives this run of the node. It must
/// identify at most one write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExternalId {
    pub client: u128,
    pub sequence: u64,
    pub acked_below: u64,
    /// An earlier run of this node may have sent the write.
    pub resent: bool,
}

/// The process on whose behalf this node writes. The default is the node's own.
#[derive(Debug, Clone, Copy, Default)]
pub struct Caller {
    /// Without it, the node assigns one.
    pub id: Option<ExternalId>,
    pub fence: Option<Fence>,
}

impl Caller {
    /// Whether the write may be in the log already.
    pub(crate) fn is_resent(&self) -> bool {
        self.id.is_some_and(|id| id.resent)
    }
}

impl RequestIds {
    pub fn new() -> Result<Arc<RequestIds>> {
        let client = u128::from_be_bytes(random_id()?);
        let window = Window { client, floor: 1, answered: VecDeque::new() };
        Ok(Arc::new(RequestIds { instance: client, window: Mutex::new(window) }))
    }

    /// A random ID that changes each time the node is opened.
    pub(crate) fn instance(&self) -> Vec<u8> {
        self.instance.to_be_bytes().to_vec()
    }

    /// Uses `external` if present, and otherwise a new ID.
    pub(crate) fn begin_with(self: &Arc<Self>, external: Option<ExternalId>) -> RequestId {
        match external {
            Some(ExternalId { client, sequence, acked_below, .. }) => {
                RequestId { request_ids: None, client, sequence, acked_below }
            }
            None => self.begin(),
        }
    }

    pub fn begin(self: &Arc<Self>) -> RequestId {
        let mut window = self.window.lock();
        if window.answered.len() as u64 >= MAX_WINDOW {
            // Clients with the same high half would share their limit.
            let client = window.client.wrapping_add(1 << 64);
            *window = Window { client, floor: 1, answered: VecDeque::new() };
        }
        let client = window.client;
        let sequence = window.floor + window.answered.len() as u64;
        window.answered.push_back(false);
        let acked_below =
            if InjectedBug::AcknowledgeOpenWrites.is_active() { sequence } else { window.floor };
        drop(window);
        RequestId { request_ids: Some(self.clone()), client, sequence, acked_below }
    }
}

impl RequestId {
    /// This ID, for a node in another process.
    pub fn to_external(&self) -> ExternalId {
        let RequestId { client, sequence, acked_below, .. } = *self;
        ExternalId { client, sequence, acked_below, resent: false }
    }

    pub fn to_proto(&self) -> proto::RequestId {
        proto::RequestId::new(self.client, self.sequence, self.acked_below)
    }
}

impl Drop for RequestId {
    fn drop(&mut self) {
        let Some(request_ids) = &self.request_ids else { return };
        let mut window = request_ids.window.lock();
        if window.client == self.client {
            let at = (self.sequence - window.floor) as usize;
            window.answered[at] = true;
            while window.answered.front() == Some(&true) {
                window.answered.pop_front();
                window.floor += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_write_stays_within_the_deduplication_window() {
        let request_ids = RequestIds::new().unwrap();
        let instance = request_ids.instance();
        let stuck = request_ids.begin();
        let sequences = (0..20_000).map(|_| {
            let write = request_ids.begin();
            (write.client == stuck.client, write.sequence)
        });
        let of_the_same = sequences.filter(|(same, _)| *same).map(|(_, sequence)| sequence).max();
        assert_eq!(of_the_same, Some(MAX_WINDOW));
        drop(stuck);
        let later = request_ids.begin();
        assert_eq!(later.acked_below, later.sequence, "nothing of another client holds it back");
        assert_eq!(request_ids.instance(), instance);
    }

    #[test]
    fn acknowledgements_stop_at_the_first_pending_write() {
        let request_ids = RequestIds::new().unwrap();
        let [first, second, third] = [(); 3].map(|()| request_ids.begin());
        drop(second);
        assert_eq!(request_ids.begin().acked_below, first.sequence);
        drop(first);
        assert_eq!(request_ids.begin().acked_below, third.sequence);
        drop(third);
        let sixth = request_ids.begin();
        assert_eq!((sixth.sequence, sixth.acked_below), (6, 6));
    }
}
