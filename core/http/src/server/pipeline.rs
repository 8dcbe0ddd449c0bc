//! [`Pipeline`]: the steps between a parsed request and its response.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use tower_service::Service;

use super::activity::Activity;
use super::admission::Admission;
use super::route::{Endpoint, Route};
use crate::error::ApiError;

const VERSION: HeaderName = HeaderName::from_static("x-rqlite-version");

pub struct Pipeline {
    pub admission: Arc<Admission>,
    router: Router,
}

impl Pipeline {
    /// Puts `admission` in front of each of `routes`.
    pub fn new(admission: Admission, routes: Vec<Route>) -> Pipeline {
        let admission = Arc::new(admission);
        let mut router = Router::new();
        for Route { endpoint, handler } in routes {
            let path = endpoint.path;
            let is_console = endpoint.is_console();
            let guard = Arc::new(Guard { admission: admission.clone(), endpoint });
            let handler = handler.route_layer(from_fn_with_state(guard, admit));
            // rqlite accepts a trailing slash. The console's relative URLs depend on it instead.
            if !is_console {
                router = router.route(&format!("{path}/"), handler.clone());
            }
            router = router.route(path, handler);
        }
        let router = router
            .fallback(async || ApiError::not_found("there is no such path"))
            .with_state(admission.state.clone());
        Pipeline { admission, router }
    }

    /// Routes a request, and adds the headers that all responses have.
    pub async fn respond(&self, mut request: Request, activity: Arc<Activity>) -> Response {
        let Admission { auth, browser, .. } = &*self.admission;
        let cors = browser.cors_headers(request.headers());
        let mut response = if request.method() == Method::OPTIONS {
            browser.check_origin(request.headers()).into_response()
        } else {
            request.extensions_mut().insert(activity);
            // A router is always ready, and never fails.
            let Ok(response) = self.router.clone().call(request).await;
            response
        };
        if response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, auth.challenge());
        }
        let headers = response.headers_mut();
        headers.insert(VERSION, HeaderValue::from_static(env!("CARGO_PKG_VERSION")));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        for (name, value) in cors {
            headers.append(name, value);
        }
        response
    }
}

/// The state of the middleware in front of one handler.
struct Guard {
    admission: Arc<Admission>,
    endpoint: Endpoint,
}

async fn admit(
    State(guard): State<Arc<Guard>>,
    Extension(activity): Extension<Arc<Activity>>,
    request: Request,
    handler: Next,
) -> Result<Response, ApiError> {
    guard.admission.admit(&guard.endpoint, &activity, request, handler).await
}
