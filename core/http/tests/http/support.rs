//! Nodes that serve HTTP, and a client for them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderName};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorumlite::{Config, Node};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// How long a test waits for something that must happen.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A node named `n1` that serves HTTP on a free loopback port.
pub struct Server {
    pub node: Node,
    /// `http://127.0.0.1:PORT`.
    pub url: String,
    /// Contains the data directory, `data`. Tests may add other files.
    pub dir: TempDir,
}

impl Server {
    /// A standalone node without users.
    pub async fn start() -> Server {
        Server::with(|config| config).await
    }

    /// Like [`Server::start`], with other options.
    pub async fn with(configure: impl FnOnce(Config) -> Config) -> Server {
        Server::open(None, configure).await.unwrap()
    }

    /// Like [`Server::with`], with `users` as the content of the users file.
    pub async fn with_users(users: &str, configure: impl FnOnce(Config) -> Config) -> Server {
        Server::open(Some(users), configure).await.unwrap()
    }

    pub async fn open(
        users: Option<&str>,
        configure: impl FnOnce(Config) -> Config,
    ) -> quorumlite::Result<Server> {
        quorumlite_http::install();
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::new(dir.path().join("data")).node_id("n1").http("127.0.0.1:0");
        if let Some(users) = users {
            std::fs::write(dir.path().join("users.json"), users).unwrap();
            config = config.http_users(dir.path().join("users.json"));
        }
        let node = Node::open(configure(config)).await?;
        let url = node.status()?.http_url.unwrap();
        Ok(Server { node, url, dir })
    }

    /// The voters `n1`, `n2` and so on, which know each other's URLs. The first one leads.
    pub async fn cluster(size: usize) -> Vec<Server> {
        let mut servers: Vec<Server> = Vec::new();
        for _ in 0..size {
            let server = Server::member(&servers).await;
            servers.push(server);
        }
        for server in &servers {
            eventually("every member's URL is known", async || {
                let members = server.node.status().unwrap().members;
                members.iter().filter(|member| member.http_url.is_some()).count() == size
            })
            .await;
        }
        servers
    }

    /// A voter that joins `others`, or starts a cluster if there are none.
    pub async fn member(others: &[Server]) -> Server {
        let join = others.first().and_then(|first| first.node.status().unwrap().address);
        let id = format!("n{}", others.len() + 1);
        Server::with(|config| config.node_id(id).listen("127.0.0.1:0").join(join)).await
    }

    /// `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        self.url.split_once("://").unwrap().1
    }

    pub fn users_file(&self) -> PathBuf {
        self.dir.path().join("users.json")
    }

    /// A request without credentials. `path` includes the encoded query string.
    pub fn request(&self, method: &str, path: &str) -> Request {
        let inner = hyper::Request::builder().method(method).uri(path).body(Full::default());
        Request { address: self.address().to_owned(), inner: inner.unwrap() }
            .header("host", self.address())
    }

    pub async fn get(&self, path: &str) -> Reply {
        self.request("GET", path).send().await
    }

    pub async fn post(&self, path: &str, body: Value) -> Reply {
        self.request("POST", path).json(body).send().await
    }

    /// Opens a connection and writes `bytes` to it.
    pub async fn connect(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(self.address()).await.unwrap();
        stream.write_all(bytes.as_ref()).await.unwrap();
        stream
    }

    pub async fn close(self) {
        self.node.close().await.unwrap();
    }
}

/// A request, which uses a new connection and follows no redirect.
pub struct Request {
    address: String,
    inner: hyper::Request<Full<Bytes>>,
}

impl Request {
    /// Sets or replaces a header.
    pub fn header(mut self, name: &str, value: &str) -> Request {
        let name: HeaderName = name.parse().unwrap();
        self.inner.headers_mut().insert(name, value.parse().unwrap());
        self
    }

    /// Sets basic authentication from `name:password`.
    pub fn user(self, credentials: &str) -> Request {
        self.header("authorization", &format!("Basic {}", BASE64_STANDARD.encode(credentials)))
    }

    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Request {
        *self.inner.body_mut() = Full::new(Bytes::from(body.into()));
        self
    }

    pub fn json(self, body: Value) -> Request {
        self.header("content-type", "application/json").body(body.to_string())
    }

    /// Sends the request and reads the whole response.
    pub async fn send(self) -> Reply {
        let (head, body) = self.stream().await.into_parts();
        let body = in_time(body.collect()).await.unwrap().to_bytes();
        Reply { status: head.status.as_u16(), headers: head.headers, body }
    }

    /// Sends the request and returns once the response's headers have arrived.
    pub async fn stream(self) -> hyper::Response<Incoming> {
        let stream = TcpStream::connect(&self.address).await.unwrap();
        self.send_over(stream).await.unwrap()
    }

    /// Like [`Request::stream`], on the given connection.
    pub async fn send_over(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> hyper::Result<hyper::Response<Incoming>> {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        in_time(sender.send_request(self.inner)).await
    }
}

/// A complete response.
#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Encodes a value for a query string.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Everything that the server sends until it closes or resets the connection.
pub async fn read_until_closed(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    let _reset = in_time(stream.read_to_end(&mut bytes)).await;
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Panics if `future` takes longer than [`TIMEOUT`].
pub async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("timed out")
}

/// Polls `condition` until it holds, and panics after [`TIMEOUT`].
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
