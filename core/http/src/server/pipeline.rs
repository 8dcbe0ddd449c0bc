//! The steps between a parsed request and its handler.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::handler::Handler;
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use quorumlite::Error;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use super::activity::{Activity, Admitted};
use super::body::{self, Budget, MAX_BODY_BYTES, SMALL_BODY_BYTES};
use crate::cluster::json::respond;
use crate::console::Caller;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::security::auth::Auth;
use crate::security::browser::BrowserPolicy;
use crate::security::permission::{LOAD, Permissions, QUERY, UI};
use crate::state::AppState;

const VERSION: HeaderName = HeaderName::from_static("x-rqlite-version");

type BoxedHandler = Box<dyn Fn(Request, AppState) -> BoxFuture<'static, Response> + Send + Sync>;

/// A handler and the permissions that it requires.
pub struct Route {
    pub method: Method,
    pub path: &'static str,
    required: Permissions,
    handler: BoxedHandler,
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
        let handler: BoxedHandler = Box::new(move |request, state| {
            Box::pin(Handler::call(handler.clone(), request, state))
        });
        Route { method, path, required, handler }
    }
}

/// Decides which requests reach their handlers.
pub struct Admission {
    pub state: AppState,
    pub auth: Auth,
    pub browser: BrowserPolicy,
    pub bodies: Budget,
    /// Cancelled when the closing node cannot wait any longer for running handlers.
    pub interrupt: CancellationToken,
}

impl Admission {
    /// No part of the body is buffered before the request is authorized.
    async fn handle(&self, route: &Route, request: Request) -> Result<Response, ApiError> {
        let (head, body) = request.into_parts();
        // Other sites may link to the console, whose files contain no data.
        if !is_console(route.path) {
            self.browser.check_origin(&head.headers)?;
        }
        let grant = self.auth.authorize(&head.headers, route.required).await?;
        self.browser.check_host(&head.headers, grant.user.is_some())?;

        let is_get = route.method == Method::GET;
        let (body, reservation) = if body.is_end_stream() {
            (body, None)
        } else if route.required == LOAD {
            (body::with_minimum_rate(body), None)
        } else {
            let limit = if is_get { SMALL_BODY_BYTES } else { MAX_BODY_BYTES };
            let (bytes, reservation) = self.bodies.read(body, limit).await?;
            (Body::from(bytes), reservation)
        };
        let mut request = Request::from_parts(head, body);
        if reservation.is_some() {
            DefaultBodyLimit::disable().apply(&mut request);
        }
        if route.required == UI {
            let user = grant.user.as_ref().map(|user| user.name.clone());
            let permissions = self.auth.permissions(&grant);
            request.extensions_mut().insert(Caller { user, permissions });
        }

        let may_write = !is_get && route.required != QUERY;
        let admitted = Admitted { grant, may_write, _body: reservation };
        let activity = request.extensions_mut().remove::<Arc<Activity>>();
        if !activity.is_some_and(|activity| activity.admit(admitted)) {
            return Err(ApiError::unavailable("HTTP_OVERLOADED", "the connection is closing"));
        }
        let handler = (route.handler)(request, self.state.clone());
        match self.interrupt.run_until_cancelled(handler).await {
            Some(response) => Ok(response),
            None if may_write => Ok(interrupted_write(route.path)),
            None => Err(Error::closed().into()),
        }
    }
}

/// Clients would repeat the write after a closed connection or a 5xx status.
fn interrupted_write(path: &str) -> Response {
    let code = "TIMEOUT_MAYBE_APPLIED";
    let message =
        "the node closed during the request, which may have been applied in whole or in part";
    if !matches!(path, "/db/execute" | "/db/request") {
        return ApiError::new(StatusCode::CONFLICT, code, message).into_response();
    }
    let result = json!({ "error": message, "code": code });
    respond(&Flags::default(), &json!({ "results": [result], "error": message, "code": code }))
}

fn is_console(path: &str) -> bool {
    path == "/" || path.starts_with("/console")
}

/// Routes requests, and adds the headers that all responses have. Cloning is cheap.
#[derive(Clone)]
pub struct Pipeline {
    pub admission: Arc<Admission>,
    router: Router,
}

impl Pipeline {
    pub fn new(admission: Admission, routes: Vec<Route>) -> Pipeline {
        let admission = Arc::new(admission);
        let mut router = Router::<Arc<Admission>>::new();
        for route in routes.into_iter().map(Arc::new) {
            let method = MethodFilter::try_from(route.method.clone()).expect("a standard method");
            let path = route.path;
            let handler = move |State(admission): State<Arc<Admission>>, request: Request| async move {
                admission.handle(&route, request).await
            };
            // rqlite accepts a trailing slash. The console's relative URLs depend on it instead.
            if !is_console(path) {
                router = router.route(&format!("{path}/"), on(method, handler.clone()));
            }
            router = router.route(path, on(method, handler));
        }
        let router = router.fallback(|| async { ApiError::not_found("there is no such path") });
        Pipeline { router: router.with_state(admission.clone()), admission }
    }

    pub async fn respond(mut self, request: Request<Incoming>) -> Response {
        let cors = self.admission.browser.cors_headers(request.headers());
        let is_options = request.method() == Method::OPTIONS;
        let mut response = if is_options {
            self.admission.browser.check_origin(request.headers()).into_response()
        } else {
            // A router is always ready.
            let Ok(response) = Service::call(&mut self.router, request).await;
            response
        };
        if response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, self.admission.auth.challenge());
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
