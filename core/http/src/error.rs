//! [`ApiError`]: the failure of a whole request.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use quorumlite::{Error, ErrorCode, ErrorKind};
use serde_json::json;

const CODE: HeaderName = HeaderName::from_static("x-quorumlite-code");

/// An error response. The body is the message in plain text, as in rqlite, and the header
/// `X-Quorumlite-Code` has the stable code.
///
/// Clients resend a request after a 5xx status, so use one only if nothing was applied.
#[derive(Debug, Clone)]
pub struct ApiError {
    pub status: StatusCode,
    pub code: ErrorCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { status, code, message: message.into() }
    }

    /// 400: the request is malformed.
    pub fn bad_request(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, ErrorCode::HttpBadRequest, message)
    }

    /// 404: there is no such path or resource.
    pub fn not_found(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, ErrorCode::HttpNotFound, message)
    }

    /// 503: nothing was applied, and the client may resend the request.
    pub fn unavailable(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, code, message)
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let status = match error.kind() {
            _ if error.maybe_applied() => StatusCode::CONFLICT,
            ErrorKind::Sql | ErrorKind::Config | ErrorKind::Forbidden => StatusCode::BAD_REQUEST,
            ErrorKind::Constraint | ErrorKind::Conflict | ErrorKind::AlreadyCommitted => {
                StatusCode::CONFLICT
            }
            ErrorKind::Busy if !error.retryable() => StatusCode::BAD_REQUEST,
            ErrorKind::Corruption => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        ApiError::new(status, error.code(), error.message())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let newline = if self.message.is_empty() { "" } else { "\n" };
        let mut response = (self.status, self.message + newline).into_response();
        response.headers_mut().insert(CODE, HeaderValue::from_static(self.code.as_str()));
        if matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

/// The failure of a route for members. As in rqlite, its body is JSON, and an unknown ID gets 404.
pub struct MemberError(ApiError);

impl<E: Into<ApiError>> From<E> for MemberError {
    fn from(error: E) -> MemberError {
        MemberError(error.into())
    }
}

impl IntoResponse for MemberError {
    fn into_response(self) -> Response {
        let MemberError(mut error) = self;
        if error.code == ErrorCode::ConfigMember {
            error.status = StatusCode::NOT_FOUND;
        }
        error.message = json!({ "error": error.message, "code": error.code.as_str() }).to_string();
        ([(CONTENT_TYPE, "application/json; charset=utf-8")], error).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_timeout_without_an_effect_is_a_server_error() {
        let status = |code: ErrorCode| ApiError::from(Error::new(code, "")).status;
        assert_eq!(status(ErrorCode::Timeout), 503);
        assert_eq!(status(ErrorCode::PeerTimeout), 409);
        assert_eq!(status(ErrorCode::ResultDropped), 409);
    }

    #[test]
    fn a_committed_key_does_not_make_a_client_resend() {
        assert_eq!(ApiError::from(Error::new(ErrorCode::AlreadyCommitted, "")).status, 409);
    }
}
