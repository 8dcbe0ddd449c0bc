//! The HTTP server of `run --health`. It is separate from the node's, which gives access to the
//! data and therefore needs users on any address that a load balancer can reach.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use quorumlite::{Error, ErrorCode, Node, Result};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::monitor::Monitor;

/// Limits the file descriptors that clients can take from the node.
const MAX_CONNECTIONS: usize = 128;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after a failure to accept, such as running out of file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Binds `address`, if there is one.
///
/// # Errors
/// `CONFIG_ADDRESS_IN_USE` if that fails.
pub async fn bind(address: Option<&str>) -> Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    TcpListener::bind(address).await.map(Some).map_err(|e| {
        let message =
            format!("cannot listen on {address}: {e}. Choose another address for --health");
        Error::new(ErrorCode::ConfigAddressInUse, message)
    })
}

/// Serves `/active` and `/metrics` until the process exits.
pub fn serve(listener: TcpListener, node: Node, monitor: &Monitor) {
    let intent = monitor.intent.subscribe();
    let condition = monitor.condition.clone();
    let answer = move |path: &str| match path {
        "/active" => match condition.borrow().unfit(&intent.borrow()) {
            None => (StatusCode::OK, "active\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        "/metrics" => match node.metrics_text() {
            Ok(metrics) => (StatusCode::OK, metrics),
            Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
        },
        _ => (StatusCode::NOT_FOUND, "the routes are /active and /metrics\n".to_owned()),
    };
    let service = service_fn(move |request: Request<_>| {
        let (status, body) = answer(request.uri().path());
        let mut response = Response::new(body);
        *response.status_mut() = status;
        let text = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
        response.headers_mut().insert(header::CONTENT_TYPE, text);
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    tokio::spawn(async move {
        while let Ok(permit) = permits.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            let mut http = http1::Builder::new();
            let served =
                http.keep_alive(false).serve_connection(TokioIo::new(stream), service.clone());
            tokio::spawn(async move {
                _ = tokio::time::timeout(CONNECTION_TIMEOUT, served).await;
                drop(permit);
            });
        }
    });
}
