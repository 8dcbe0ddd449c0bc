//! rqlite under test: `rqlited` child processes, accessed over HTTP.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use load::{CREATE, Caller, Error, INSERT, MAX_ID, Result, SELECT, Subject};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::servers::Servers;

/// Batched requests in flight: one is committed while the next is parsed.
const GATHERERS: usize = 2;

type Waiting = (Value, oneshot::Sender<std::result::Result<(), String>>);

/// How the write of one caller gets to rqlite.
#[derive(Clone)]
enum WriteMode {
    /// In a request of its own.
    Individual,
    /// In one request and one transaction with all others that wait.
    Gathered(mpsc::UnboundedSender<Waiting>),
    /// Into rqlite's queue, which answers before it commits.
    Queued,
}

/// One `rqlited` or three.
pub struct Rqlite {
    servers: Servers,
    addresses: Vec<String>,
    way: WriteMode,
}

impl Rqlite {
    /// Starts them and waits until each is ready. Two ports for each node; the `way` of writes is
    /// `gathered`, `queued`, or nothing. Changes go to the URL `webhook`.
    pub async fn open(
        program: &Path,
        dir: &Path,
        ports: &[u16],
        way: &str,
        webhook: Option<&str>,
    ) -> Result<Rqlite> {
        let mut servers = Servers::default();
        let mut addresses = Vec::new();
        for (number, pair) in ports.as_chunks::<2>().0.iter().enumerate() {
            let address = format!("127.0.0.1:{}", pair[0]);
            let mut command = Command::new(program);
            command.args(["-node-id", &number.to_string(), "-http-addr", &address]);
            command.args(["-raft-addr", &format!("127.0.0.1:{}", pair[1])]);
            if number > 0 {
                command.args(["-join", &format!("127.0.0.1:{}", ports[1])]);
            }
            if let Some(url) = webhook {
                command.args(["-cdc-config", url]);
            }
            servers.start(command.arg(dir.join(format!("n{number}"))))?;
            let ready = async || match Http::new(&address).request("GET", "/readyz", "").await? {
                (200, _) => Ok(()),
                (status, _) => Err(format!("status {status}").into()),
            };
            servers.until(ready).await?;
            addresses.push(address);
        }
        let first = addresses.first().ok_or("--ports: there are none")?;
        Http::new(first).execute(&[json!([CREATE])]).await?;
        let way = match way {
            "gathered" => {
                let (sender, waiting) = mpsc::unbounded_channel();
                let waiting = Arc::new(Mutex::new(waiting));
                for _ in 0..GATHERERS {
                    tokio::spawn(gather(Http::new(first), waiting.clone()));
                }
                WriteMode::Gathered(sender)
            }
            "queued" => WriteMode::Queued,
            _ => WriteMode::Individual,
        };
        Ok(Rqlite { servers, addresses, way })
    }
}

async fn gather(mut http: Http, waiting: Arc<Mutex<mpsc::UnboundedReceiver<Waiting>>>) {
    loop {
        let mut writes = Vec::new();
        if waiting.lock().await.recv_many(&mut writes, usize::MAX).await == 0 {
            return;
        }
        let (statements, callers): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
        let result = http.execute(&statements).await.map_err(|e| e.to_string());
        for caller in callers {
            drop(caller.send(result.clone()));
        }
    }
}

impl Subject for Rqlite {
    type Caller = Http;

    async fn caller(&self, node: usize) -> Result<Http> {
        let address = self.addresses.get(node).ok_or("there is no such node")?;
        Ok(Http { way: self.way.clone(), ..Http::new(address) })
    }

    fn servers(&self) -> Vec<u32> {
        self.servers.ids()
    }

    async fn leads(&self, node: usize) -> Result<Option<bool>> {
        let (_, nodes) = self.caller(node).await?.request("GET", "/nodes", "").await?;
        let nodes: Value = serde_json::from_slice(&nodes)?;
        Ok(Some(nodes[node.to_string()]["leader"] == true))
    }

    async fn max_id(&self) -> Result<i64> {
        let mut http = self.caller(0).await?;
        let values = http.query("linearizable", &json!([MAX_ID])).await?;
        values.as_i64().ok_or_else(|| "not a number".into())
    }

    async fn database_bytes(&self) -> Result<u64> {
        let sql = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
        let values = self.caller(0).await?.query("none", &json!([sql])).await?;
        values.as_u64().ok_or_else(|| "not a number".into())
    }
}

/// One connection that is kept open, as every client library for HTTP does.
pub struct Http {
    address: String,
    stream: Option<BufReader<TcpStream>>,
    way: WriteMode,
}

impl Http {
    fn new(address: &str) -> Http {
        Http { address: address.to_owned(), stream: None, way: WriteMode::Individual }
    }

    /// The status and the body of the answer.
    async fn request(&mut self, method: &str, path: &str, body: &str) -> Result<(u16, Vec<u8>)> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(&self.address).await?;
                stream.set_nodelay(true)?;
                BufReader::new(stream)
            }
        };
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        stream.get_mut().write_all(head.as_bytes()).await?;
        let (status_line, answer) = read_message(&mut stream).await?;
        let status = status_line.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.ok_or_else(|| Error::from("not an HTTP response"))?;
        self.stream = Some(stream);
        Ok((status, answer))
    }

    async fn post(&mut self, path: &str, statements: &[Value]) -> Result<Value> {
        let body = Value::from(statements.to_vec()).to_string();
        let (status, answer) = self.request("POST", path, &body).await?;
        let answer: Value = match status {
            200 => serde_json::from_slice(&answer)?,
            _ => return Err(format!("{status}: {}", String::from_utf8_lossy(&answer)).into()),
        };
        let failed =
            answer["results"].as_array().into_iter().flatten().find(|r| r["error"] != Value::Null);
        match failed {
            Some(result) => Err(result["error"].to_string().into()),
            None => Ok(answer),
        }
    }

    async fn execute(&mut self, statements: &[Value]) -> Result<()> {
        self.post("/db/execute?transaction", statements).await.map(drop)
    }

    /// The first value of the first row.
    async fn query(&mut self, level: &str, statement: &Value) -> Result<Value> {
        let path = format!("/db/query?level={level}");
        let answer = self.post(&path, std::slice::from_ref(statement)).await?;
        Ok(answer["results"][0]["values"][0][0].clone())
    }
}

/// Reads the start line and body of an HTTP/1.1 message (RFC 9112, sections 6 and 7.1).
pub async fn read_message(stream: &mut BufReader<TcpStream>) -> Result<(String, Vec<u8>)> {
    let start_line = read_line(stream).await?;
    let mut length = 0;
    let mut chunked = false;
    loop {
        let line = read_line(stream).await?.to_ascii_lowercase();
        match line.split_once(':') {
            None if line.is_empty() => break,
            Some(("content-length", value)) => length = value.trim().parse()?,
            Some(("transfer-encoding", value)) => chunked = value.trim() == "chunked",
            _ => {}
        }
    }
    let mut body = Vec::new();
    if !chunked {
        body.resize(length, 0);
        stream.read_exact(&mut body).await?;
        return Ok((start_line, body));
    }
    loop {
        let size = usize::from_str_radix(read_line(stream).await?.trim(), 16)?;
        let start = body.len();
        body.resize(start + size, 0);
        stream.read_exact(&mut body[start..]).await?;
        read_line(stream).await?;
        if size == 0 {
            return Ok((start_line, body));
        }
    }
}

async fn read_line(stream: &mut BufReader<TcpStream>) -> Result<String> {
    let mut line = String::new();
    if stream.read_line(&mut line).await? == 0 {
        return Err("the connection was closed".into());
    }
    Ok(line.trim_end().to_owned())
}

/// JSON has no binary type, so use a string of the same length.
fn text(row: Vec<u8>) -> String {
    row.into_iter().map(|byte| char::from(b'a' + byte % 26)).collect()
}

impl Caller for Http {
    async fn write(&mut self, row: Vec<u8>) -> Result<()> {
        let statement = json!([INSERT, text(row)]);
        match &self.way {
            WriteMode::Individual => self.post("/db/execute", &[statement]).await.map(drop),
            WriteMode::Queued => self.post("/db/execute?queue", &[statement]).await.map(drop),
            WriteMode::Gathered(waiting) => {
                let (caller, result) = oneshot::channel();
                waiting.send((statement, caller))?;
                Ok(result.await??)
            }
        }
    }

    async fn batch(&mut self, rows: Vec<Vec<u8>>) -> Result<()> {
        let statements: Vec<_> = rows.into_iter().map(|row| json!([INSERT, text(row)])).collect();
        self.execute(&statements).await
    }

    async fn read(&mut self, level: &str, id: i64) -> Result<()> {
        let value = self.query(level, &json!([SELECT, id])).await?;
        match value.as_str() {
            Some(row) if row.len() == load::ROW_BYTES => Ok(()),
            _ => Err("a row is missing".into()),
        }
    }
}
