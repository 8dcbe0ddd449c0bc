//! The steps between a parsed request and its handler.

use axum::body::{Body, HttpBody};
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request};
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use quorumlite::{Error, ErrorCode};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::activity::{Activity, Admitted};
use super::body::{self, Budget, MAX_BODY_BYTES, SMALL_BODY_BYTES};
use super::router::{Route, Router, is_console};
use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::security::auth::Auth;
use crate::security::browser::BrowserPolicy;
use crate::security::permission::{LOAD, ON_DATABASE, QUERY, STATUS, UI};
use crate::state::AppState;

const VERSION: HeaderName = HeaderName::from_static("x-rqlite-version");

/// Decides which requests reach their handlers.
pub struct Pipeline {
    pub router: Router,
    pub state: AppState,
    pub auth: Auth,
    pub browser: BrowserPolicy,
    pub bodies: Budget,
    /// Cancelled when the closing node cannot wait any longer for running handlers.
    pub interrupt: CancellationToken,
}

impl Pipeline {
    /// Routes a request, and adds the headers that all responses have.
    pub async fn respond(&self, mut request: Request, activity: &Activity) -> Response {
        let cors = self.browser.cors_headers(request.headers());
        let is_options = request.method() == Method::OPTIONS;
        let mut response = if is_options {
            self.browser.check_origin(request.headers()).into_response()
        } else {
            match self.router.find(&mut request) {
                Ok(route) => self.handle(route, request, activity).await.into_response(),
                Err(refusal) => *refusal,
            }
        };
        if response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, self.auth.challenge());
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

    /// No part of the body is buffered before the request is authorized.
    async fn handle(
        &self,
        route: &Route,
        request: Request,
        activity: &Activity,
    ) -> Result<Response, ApiError> {
        let (mut head, body) = request.into_parts();
        // Other sites may link to the console, whose files contain no data.
        if !is_console(route.path) {
            self.browser.check_origin(&head.headers)?;
        }
        let count = |is_limited| self.state.node.count_wrong_password(is_limited);
        let is_list = route.path == "/api/databases";
        let mut database = None;
        if matches!(self.auth, Auth::Users(..)) && ON_DATABASE.contains(route.required) && !is_list
        {
            // The name that `databases::choose` will use.
            let flags = Flags::from_request_parts(&mut head, &()).await?;
            database = Some(flags.get("db").unwrap_or(self.state.node.database_name()).to_owned());
        }
        let grant = self
            .auth
            .authorize(activity.client, &head.headers, route.required, database, count)
            .await?;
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
        if is_list || [UI, STATUS].contains(&route.required) {
            request.extensions_mut().insert(self.auth.caller(&grant));
        }

        let may_write = !is_get && route.required != QUERY;
        let admitted = Admitted { grant, may_write, _body: reservation };
        if !activity.admit(admitted) {
            return Err(ApiError::unavailable(
                ErrorCode::HttpOverloaded,
                "the connection is closing",
            ));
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
    let code = ErrorCode::TimeoutMaybeApplied;
    let message =
        "the node closed during the request, which may have been applied in whole or in part";
    if !matches!(path, "/db/execute" | "/db/request") {
        return ApiError::new(StatusCode::CONFLICT, code, message).into_response();
    }
    let result = json!({ "error": message, "code": code.as_str() });
    respond(
        &Flags::default(),
        &json!({ "results": [result], "error": message, "code": code.as_str() }),
    )
}
