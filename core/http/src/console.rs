//! Serves the web console, which `make console` builds from `console/src` into `console/dist`.
//!
//! The routes `/console/`, `/console/{file}` and `/api/session` require the `ui` permission.

use quorumlite::ErrorCode;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::sync::LazyLock;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use flate2::read::GzDecoder;
use serde_json::json;

use crate::error::ApiError;
use crate::flags::Flags;
use crate::security::auth::Caller;
use crate::security::permission::{ALL, Permissions};
use crate::state::AppState;

/// Allows nothing inline or from another origin, no parsing of strings as HTML, and no framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

const LICENSES: &str = include_str!("../console/dist/licenses.txt");

/// The name, media type and gzipped content of each file.
static FILES: [(&str, &str, &[u8]); 5] = [
    ("", "text/html; charset=utf-8", include_bytes!("../console/dist/index.html.gz")),
    (
        "runbooks.html",
        "text/html; charset=utf-8",
        include_bytes!("../console/dist/runbooks.html.gz"),
    ),
    ("console.js", "text/javascript", include_bytes!("../console/dist/console.js.gz")),
    ("console.css", "text/css", include_bytes!("../console/dist/console.css.gz")),
    ("icon.svg", "image/svg+xml", include_bytes!("../console/dist/icon.svg.gz")),
];

/// The content of [`FILES`] for clients that do not accept gzip.
static UNCOMPRESSED: LazyLock<[Bytes; 5]> = LazyLock::new(|| {
    FILES.map(|(_, _, gzipped)| {
        let mut content = Vec::new();
        GzDecoder::new(gzipped).read_to_end(&mut content).expect("the embedded file is valid");
        Bytes::from(content)
    })
});

/// The tag is weak because both encodings share it.
static ETAG: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    FILES.hash(&mut hasher);
    format!("W/\"{:x}\"", hasher.finish())
});

/// `GET /` and `GET /console`.
pub async fn redirect() -> Response {
    (StatusCode::FOUND, [(header::LOCATION, "/console/")]).into_response()
}

/// `GET /console/` and `GET /console/{file}`.
pub async fn file(uri: Uri, request: HeaderMap) -> Response {
    let name = uri.path().strip_prefix("/console/");
    if name == Some("licenses.txt") {
        return LICENSES.into_response();
    }
    let Some(index) = FILES.iter().position(|(known, ..)| name == Some(*known)) else {
        return ApiError::not_found("the console has no such file").into_response();
    };
    let (_, media_type, gzipped) = FILES[index];
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "private, no-cache"),
        (header::ETAG, ETAG.as_str()),
        (header::VARY, "Accept-Encoding"),
    ];
    if request.get(header::IF_NONE_MATCH).is_some_and(|tag| tag == ETAG.as_str()) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else if accepts_gzip(&request) {
        (headers, [(header::CONTENT_ENCODING, "gzip")], gzipped).into_response()
    } else {
        (headers, UNCOMPRESSED[index].clone()).into_response()
    }
}

/// Ignores a coding with a weight, which browsers do not send.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let codings = request.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    codings.is_some_and(|codings| codings.split(',').any(|coding| coding.trim() == "gzip"))
}

/// `GET /api/session`: the caller's name and permissions, and whether the node serves writes.
///
/// The console cannot discover permissions by trial, because a browser discards its password after
/// a 401. With the flag `login`, an anonymous caller gets a 401, so that the browser asks for one.
pub async fn session(
    State(state): State<AppState>,
    Extension(Caller { user, permissions, .. }): Extension<Caller>,
    flags: Flags,
) -> Result<Response, ApiError> {
    let needs_credentials = flags.has("login") || state.options.token.is_some();
    if needs_credentials && user.is_none() && permissions != ALL {
        return Err(ApiError::new(StatusCode::UNAUTHORIZED, ErrorCode::HttpUnauthorized, ""));
    }
    let mut names =
        vec!["all", "status", "query", "execute", "backup", "load", "remove", "leader-ops"];
    names.retain(|name| Permissions::named(name).is_some_and(|named| permissions.contains(named)));
    let serving = state.node.status()?.not_serving.is_none();
    let body = json!({ "user": user, "permissions": names, "serving": serving });
    Ok(([(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response())
}
