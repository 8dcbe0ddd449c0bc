//! [`AppState`]: what every handler receives.

use std::sync::Arc;
use std::time::SystemTime;

use quorumlite::Node;
use quorumlite::http::HttpOptions;
use tokio_util::sync::CancellationToken;

use crate::cluster::EventLog;

/// The state of one server. It is cloned for each request.
#[derive(Clone)]
pub struct AppState {
    /// A handle that does not keep the node open.
    pub node: Node,
    pub options: Arc<HttpOptions>,
    /// Cancelled when the node begins to close. Event streams must then end; other requests finish.
    pub shutdown: CancellationToken,
    /// When the server started.
    pub started: SystemTime,
    pub events: EventLog,
}
