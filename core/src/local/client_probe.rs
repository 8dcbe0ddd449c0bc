//! [`ClientProbe`]: tells the owner of a node whether a client process still runs.
//!
//! A suspended process keeps its socket open, and to the owner it looks like an idle one. A running
//! client answers a ping on its runtime's worker threads, while the application does something else.
//! A Rust client with a single-threaded runtime is not pinged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;

/// How often [`ClientProbe::is_suspended`] is called while other writers wait.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A client that leaves a ping unanswered for this long is suspended. With the time to notice a
/// waiting writer, that passes the write lock on within 3 s.
const PING_TIMEOUT: Duration = Duration::from_millis(2500);

/// The liveness of one client. All of its transactions share this, so that they time out together.
pub struct ClientProbe {
    pid: u32,
    send_ping: Box<dyn Fn() + Send + Sync>,
    unanswered: Mutex<Option<Ping>>,
}

struct Ping {
    last_check: Instant,
    waited: Duration,
    /// The status names this process for as long as the value lives.
    pid: Arc<u32>,
}

impl ClientProbe {
    /// `send_ping` must not block. The client's answer must be passed to [`ClientProbe::answered`].
    pub fn new(pid: u32, send_ping: impl Fn() + Send + Sync + 'static) -> Arc<ClientProbe> {
        Arc::new(ClientProbe { pid, send_ping: Box::new(send_ping), unanswered: Mutex::default() })
    }

    /// Records that the client has answered.
    pub fn answered(&self) {
        *self.unanswered.lock() = None;
    }

    /// Pings the client, unless a ping is outstanding. Returns its process ID if that has timed out.
    pub(crate) fn is_suspended(&self) -> Option<Arc<u32>> {
        let (mut unanswered, now) = (self.unanswered.lock(), env::now());
        let Some(ping) = &mut *unanswered else {
            let (waited, pid) = (Duration::ZERO, Arc::new(self.pid));
            *unanswered = Some(Ping { last_check: now, waited, pid });
            drop(unanswered);
            (self.send_ping)();
            return None;
        };
        // After a longer gap this process may have been suspended too, and not read the answer yet.
        ping.waited += (now - ping.last_check).min(2 * PROBE_INTERVAL);
        ping.last_check = now;
        (ping.waited >= PING_TIMEOUT).then(|| ping.pid.clone())
    }
}
