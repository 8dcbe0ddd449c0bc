//! [`Route`]: an entry of the route table.

use axum::handler::Handler;
use axum::http::Method;
use axum::routing::{MethodFilter, MethodRouter, on};

use crate::security::permission::Permissions;
use crate::state::AppState;

/// A handler, and the requests that it serves.
pub struct Route {
    pub endpoint: Endpoint,
    pub(super) handler: MethodRouter<AppState>,
}

/// A kind of request, and the permissions that it requires.
pub struct Endpoint {
    pub method: Method,
    /// It may have one `{parameter}`.
    pub path: &'static str,
    pub(super) required: Permissions,
}

impl Route {
    /// The handler receives a body that is already in memory, except that routes for `LOAD` receive
    /// a stream of any length. A GET route also serves HEAD, and must not change anything.
    pub fn new<T: 'static>(
        method: Method,
        path: &'static str,
        required: Permissions,
        handler: impl Handler<T, AppState>,
    ) -> Route {
        let filter = MethodFilter::try_from(method.clone()).expect("the method is a standard one");
        Route { endpoint: Endpoint { method, path, required }, handler: on(filter, handler) }
    }
}

impl Endpoint {
    pub(super) fn is_console(&self) -> bool {
        self.path == "/" || self.path.starts_with("/console")
    }
}
