//! [`Admission`]: decides which requests reach their handlers.

use std::io;

use axum::body::{Body, HttpBody};
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorumlite::http::{PeerUser, Stream};
use quorumlite::{Error, ErrorCode};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::activity::{Activity, Admitted};
use super::body::{self, Budget, MAX_BODY_BYTES, SMALL_BODY_BYTES};
use super::route::Endpoint;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::security::auth::Auth;
use crate::security::browser::BrowserPolicy;
use crate::security::permission::{LOAD, ON_DATABASE, QUERY, STATUS, UI};
use crate::state::AppState;

pub struct Admission {
    pub state: AppState,
    pub auth: Auth,
    pub browser: BrowserPolicy,
    pub bodies: Budget,
    /// Cancelled when the closing node cannot wait any longer for running handlers.
    pub interrupt: CancellationToken,
}

impl Admission {
    /// Checks a new connection. A server without any credentials is only for its own user, unless
    /// `allow_anonymous` is set. The error answers all of the connection's requests.
    pub fn check_connection(&self, stream: &Stream) -> Result<(), ApiError> {
        let options = &self.state.options;
        let has_credentials = !matches!(self.auth, Auth::Open) || options.client_ca.is_some();
        if has_credentials || options.allow_anonymous {
            return Ok(());
        }
        let reason = match stream.peer_user() {
            Ok(PeerUser::Trusted) => return Ok(()),
            Ok(PeerUser::Other | PeerUser::Unknown) => "",
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                ", whom this system cannot identify"
            }
            Err(error) => {
                let message = format!("cannot identify the user of this connection: {error}");
                return Err(ApiError::unavailable(ErrorCode::HttpOverloaded, message));
            }
        };
        let message = format!(
            "this server has no users, so it admits only the operating system user who runs \
             it{reason}: add http_users, or set http_allow_anonymous to let anyone read and write"
        );
        Err(ApiError::new(StatusCode::FORBIDDEN, ErrorCode::HttpForbidden, message))
    }

    /// Checks `request`, and runs `handler`. No part of the body is buffered before the request is
    /// authorized.
    pub async fn admit(
        &self,
        endpoint: &Endpoint,
        activity: &Activity,
        request: Request,
        handler: Next,
    ) -> Result<Response, ApiError> {
        let (mut head, body) = request.into_parts();
        // Other sites may link to the console, whose files contain no data.
        if !endpoint.is_console() {
            self.browser.check_origin(&head.headers)?;
        }
        let count = |is_limited| self.state.node.count_wrong_password(is_limited);
        let is_list = endpoint.path == "/api/databases";
        let mut database = None;
        if matches!(self.auth, Auth::Users(..))
            && ON_DATABASE.contains(endpoint.required)
            && !is_list
        {
            // The name that `databases::choose` will use.
            let flags = Flags::from_request_parts(&mut head, &()).await?;
            database = Some(flags.get("db").unwrap_or(self.state.node.name()).to_owned());
        }
        let grant = self
            .auth
            .authorize(activity.client, &head.headers, endpoint.required, database, count)
            .await?;
        self.browser.check_host(&head.headers, grant.user.is_some())?;

        let is_get = endpoint.method == Method::GET;
        // rqlite ignores unknown flags, which `rqlite_defaults` keeps where nothing can change.
        let is_lenient = endpoint.is_console() || (is_get && !self.state.options.stored_values);
        if !is_lenient {
            Flags::from_request_parts(&mut head, &()).await?.check_names()?;
        }
        let (body, reservation) = if body.is_end_stream() {
            (body, None)
        } else if endpoint.required == LOAD {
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
        let is_about_feed = endpoint.path.starts_with("/api/feeds/");
        let is_about_webhook = endpoint.path.starts_with("/api/webhooks/");
        if is_list || is_about_feed || is_about_webhook || [UI, STATUS].contains(&endpoint.required)
        {
            request.extensions_mut().insert(self.auth.caller(&grant));
        }

        let may_write = !is_get && endpoint.required != QUERY;
        let admitted = Admitted { grant, may_write, _body: reservation };
        if !activity.admit(admitted) {
            return Err(ApiError::unavailable(
                ErrorCode::HttpOverloaded,
                "the connection is closing",
            ));
        }
        match self.interrupt.run_until_cancelled(handler.run(request)).await {
            Some(response) => Ok(response),
            None if may_write => Ok(interrupted_write(endpoint.path)),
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
    let result =
        json!({ "error": message, "error_v2": { "message": message }, "code": code.as_str() });
    respond(
        &Flags::default(),
        &json!({ "results": [result], "error": message, "code": code.as_str() }),
    )
}
