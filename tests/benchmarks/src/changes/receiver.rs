//! [`Receiver`]: a webhook endpoint that counts the inserted rows in requests of rqlite's format.

use std::collections::HashSet;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use load::Result;
use serde_json::Value;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

use crate::rqlite::read_message;

/// Rows that are still missing after this long without a request count as lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The arrival time and the rowids of one request.
type Delivery = (Instant, Vec<i64>);

/// Listens on loopback until it is dropped.
pub struct Receiver {
    /// Its address.
    pub url: String,
    deliveries: mpsc::Receiver<Delivery>,
    _runtime: Runtime,
}

impl Receiver {
    /// Starts on a free port.
    pub fn start() -> Result<Receiver> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let url = format!("http://{}/", listener.local_addr()?);
        let (sender, deliveries) = mpsc::channel();
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, sender.clone()));
            }
        });
        Ok(Receiver { url, deliveries, _runtime: runtime })
    }

    /// Waits for `expected` distinct rows. Returns how many arrived, and when the last one did.
    pub fn wait_for(&self, expected: usize) -> Result<(usize, Instant)> {
        let mut seen = HashSet::new();
        let mut last = None;
        while seen.len() < expected {
            let Ok((time, rowids)) = self.deliveries.recv_timeout(IDLE_TIMEOUT) else { break };
            seen.extend(rowids);
            last = Some(time);
        }
        Ok((seen.len(), last.ok_or("the webhook received no request")?))
    }
}

async fn serve(stream: TcpStream, deliveries: mpsc::Sender<Delivery>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    loop {
        let (_, body) = read_message(&mut stream).await?;
        let rowids = inserted_rowids(&serde_json::from_slice(&body)?);
        deliveries.send((Instant::now(), rowids))?;
        stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await?;
    }
}

fn inserted_rowids(body: &Value) -> Vec<i64> {
    let commits = body["payload"].as_array().into_iter().flatten();
    let events = commits.filter_map(|commit| commit["events"].as_array()).flatten();
    events.filter_map(|event| event["new_row_id"].as_i64()).collect()
}
