//! The HTTP/1.1 server: connections, limits, and the checks that precede every handler.

mod accept;
mod activity;
mod admission;
mod body;
mod connection;
mod pipeline;
mod route;
mod socket;
mod workers;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use admission::Admission;
use pipeline::Pipeline;
use quorumlite::Result;
use quorumlite::http::{HttpOptions, Server};
pub use route::Route;
use tokio_util::sync::CancellationToken;

use crate::events::EventLog;
use crate::security::auth::Auth;
use crate::security::browser::BrowserPolicy;
use crate::security::tls;
use crate::state::ServerState;

/// Reads the files that `options` name, and returns a server for `routes`.
pub fn prepare(options: HttpOptions, bound: SocketAddr, routes: Vec<Route>) -> Result<Server> {
    let auth = Auth::load(&options)?;
    let browser = BrowserPolicy::new(&options, bound)?;
    let tls = tls::load(&options)?;
    let workers = workers::Worker::start_all()?;
    let server: Server = Box::new(move |listener, node, shutdown| {
        let events = EventLog::start(&node);
        let state = Arc::new(ServerState {
            node,
            has_main: false.into(),
            options,
            shutdown,
            started: SystemTime::now(),
            events,
        });
        let admission = Admission {
            state,
            auth,
            browser,
            bodies: body::Budget::default(),
            interrupt: CancellationToken::new(),
        };
        let pipeline = Pipeline::new(admission, routes);
        Box::pin(accept::serve(listener, workers, tls, pipeline))
    });
    Ok(server)
}
