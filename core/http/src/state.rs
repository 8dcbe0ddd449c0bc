//! [`AppState`]: what every handler receives.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use quorumlite::Node;
use quorumlite::http::HttpOptions;
use tokio_util::sync::CancellationToken;

use crate::events::EventLog;

pub type AppState = Arc<ServerState>;

pub struct ServerState {
    /// A handle that does not keep the node open.
    pub node: Node,
    /// The database `main` has been seen to exist.
    pub has_main: AtomicBool,
    pub options: HttpOptions,
    /// Cancelled when the node begins to close. Event streams must then end; other requests finish.
    pub shutdown: CancellationToken,
    /// When the server started.
    pub started: SystemTime,
    pub events: EventLog,
}
