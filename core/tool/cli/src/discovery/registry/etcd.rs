//! The calls of etcd's gRPC API (<https://etcd.io/docs/v3.5/learning/api>) that discovery needs.
//!
//! `etcdctl` uses the same API. The gateway for JSON may be off, and refuses a client certificate
//! with a common name. The messages have only those fields of etcd's `rpc.proto` that are used here.

use http_body_util::BodyExt;
use hyper::header::{CONTENT_TYPE, TE};
use prost::Message;
use reqwest::{Body, Client};

use super::{quote, root_cause, variable};

/// etcd's answer to a login while it has no users to check.
const AUTHENTICATION_IS_OFF: &str = "etcdserver: authentication is not enabled";
/// `Compare.CompareTarget.MOD`
const TARGET_MOD_REVISION: i32 = 2;
/// A message follows a flag for compression and its length.
const PREFIX_BYTES: usize = 5;

/// Calls to one server. Tokens expire, and calls are rare, so each operation has its own session.
pub(super) struct Session<'a> {
    client: &'a Client,
    server: &'a str,
    token: Option<String>,
}

impl<'a> Session<'a> {
    /// Logs in with `ETCDCTL_USER=name:password`, or with that name and `ETCDCTL_PASSWORD`.
    pub(super) async fn open(client: &'a Client, server: &'a str) -> Result<Self, String> {
        let mut session = Session { client, server, token: None };
        let Some(user) = variable("ETCDCTL_USER") else { return Ok(session) };
        let password = variable("ETCDCTL_PASSWORD");
        let (name, password) = match &password {
            Some(password) => (user.as_str(), password.as_str()),
            None => user.split_once(':').unwrap_or((&user, "")),
        };
        // `etcdctl` does not log in then either, which leaves the user to the client certificate.
        if name.is_empty() || password.is_empty() {
            return Ok(session);
        }
        let login = AuthenticateRequest { name: name.into(), password: password.into() };
        match session.call("Auth/Authenticate", login).await {
            Ok(AuthenticateResponse { token }) => session.token = Some(token),
            Err(reason) if reason.ends_with(AUTHENTICATION_IS_OFF) => {}
            Err(reason) => return Err(reason),
        }
        Ok(session)
    }

    /// The value of `key`, and the revision of its last change.
    pub(super) async fn get(&self, key: &str) -> Result<Option<(Vec<u8>, u64)>, String> {
        let mut found: RangeResponse =
            self.call("KV/Range", RangeRequest { key: key.into() }).await?;
        Ok(found.kvs.pop().map(|entry| (entry.value, entry.mod_revision)))
    }

    pub(super) async fn compare_and_set(
        &self,
        key: &str,
        revision: u64,
        value: &[u8],
    ) -> Result<bool, String> {
        let compare =
            Compare { target: TARGET_MOD_REVISION, key: key.into(), mod_revision: Some(revision) };
        let put = PutRequest { key: key.into(), value: value.into() };
        let success = vec![RequestOp { request_put: Some(put) }];
        let done: TxnResponse =
            self.call("KV/Txn", TxnRequest { compare: vec![compare], success }).await?;
        Ok(done.succeeded)
    }

    async fn call<T: Message + Default>(
        &self,
        method: &str,
        message: impl Message,
    ) -> Result<T, String> {
        let message = message.encode_to_vec();
        let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let mut request = self.client.post(format!("{}/etcdserverpb.{method}", self.server));
        if let Some(token) = &self.token {
            request = request.header("token", token);
        }
        let request = request.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        let response = request.body(body).send().await.map_err(|error| root_cause(&error))?;
        let (head, body) = hyper::Response::<Body>::from(response).into_parts();
        let body = body.collect().await.map_err(|error| root_cause(&error))?;
        // An answer without a message may have its outcome in the headers.
        let outcome = body.trailers().unwrap_or(&head.headers);
        match outcome.get("grpc-status") {
            None => return Err(format!("it answered {}, and not with gRPC", head.status)),
            Some(status) if status != "0" => {
                let reason = outcome.get("grpc-message").unwrap_or(status);
                return Err(format!("it answered with an error: {}", quote(reason.as_bytes())));
            }
            Some(_) => {}
        }
        let body = body.to_bytes();
        let answer = body.get(PREFIX_BYTES..).and_then(|message| T::decode(message).ok());
        answer.ok_or_else(|| "its answer is malformed".to_owned())
    }
}

#[derive(Message)]
struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

#[derive(Message)]
struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    token: String,
}

#[derive(Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(uint64, tag = "3")]
    mod_revision: u64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

/// Tests for equality, which is the default.
#[derive(Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    /// Part of a `oneof`, so zero must be sent too.
    #[prost(uint64, optional, tag = "6")]
    mod_revision: Option<u64>,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

#[derive(Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}
