//! Floods a node's port from a process without the secret. Its connections send nothing or garbage,
//! and reconnect when dropped.
//!
//! It is the test executable itself, started with an environment variable; its test `flood_process`
//! has to call [`run`].

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Interval, MissedTickBehavior, interval};

const CHILD: &str = "QUORUMLITE_UNAUTHENTICATED_PROCESS";

/// The numbers of connections and their combined dial rate.
#[derive(Debug, Clone, Copy)]
pub struct FloodSize {
    pub silent: usize,
    pub talking: usize,
    pub dials_per_second: u32,
}

/// A running flood, which stops on drop.
pub struct ConnectionFlood {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl ConnectionFlood {
    /// Starts a flood across `addresses` and waits until each client has connected once.
    pub fn start(addresses: &[String], size: FloodSize) -> ConnectionFlood {
        let FloodSize { silent, talking, dials_per_second } = size;
        let mut child = Command::new(std::env::current_exe().expect("this executable"))
            .args(["unauthenticated::flood_process", "--exact", "--nocapture", "--test-threads=1"])
            .env(CHILD, format!("{silent}|{talking}|{dials_per_second}|{}", addresses.join(",")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child process");
        let output = BufReader::new(child.stdout.take().expect("its output"));
        let mut flood = ConnectionFlood { child, output };
        flood.connections();
        flood
    }

    /// The number of connections made so far.
    pub fn connections(&mut self) -> u64 {
        let input = self.child.stdin.as_mut().expect("its input");
        input.write_all(b"\n").expect("it listens");
        let mut line = String::new();
        loop {
            line.clear();
            assert!(self.output.read_line(&mut line).expect("its output") > 0, "it has ended");
            if let Some(connections) = line.strip_prefix("= ") {
                return connections.trim_end().parse().expect("a number");
            }
        }
    }
}

impl Drop for ConnectionFlood {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs the flood in a process started by [`ConnectionFlood::start`]. Otherwise does nothing.
pub fn run() {
    let Ok(setup) = std::env::var(CHILD) else { return };
    let setup: Vec<&str> = setup.split('|').collect();
    let [silent, talking, dials, addresses] = setup[..] else { panic!("bad setup") };
    let [silent, talking] = [silent, talking].map(|n| n.parse::<usize>().expect("a number"));
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    let _ = setrlimit(Resource::Nofile, files);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let _inside = runtime.enter();
    let mut pace = interval(Duration::from_secs(1) / dials.parse::<u32>().expect("a number"));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let pace = Arc::new(Mutex::new(pace));
    let connections = Arc::new(AtomicU64::new(0));
    let addresses: Vec<&str> = addresses.split(',').collect();
    let words = nonsense();
    for i in 0..silent + talking {
        let address = addresses[i % addresses.len()].to_owned();
        let payload = if i < silent { Vec::new() } else { words[i % words.len()].clone() };
        runtime.spawn(keep_reconnecting(address, payload, pace.clone(), connections.clone()));
    }
    runtime.block_on(async {
        while connections.load(Ordering::Relaxed) < (silent + talking) as u64 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let connected = connections.clone();
    std::thread::spawn(move || {
        for _ in std::io::stdin().lock().lines().map_while(Result::ok) {
            println!("\n= {}", connected.load(Ordering::Relaxed));
        }
        // The parent has exited.
        std::process::exit(0);
    });
    runtime.block_on(std::future::pending::<()>());
}

async fn keep_reconnecting(
    address: String,
    payload: Vec<u8>,
    pace: Arc<Mutex<Interval>>,
    connections: Arc<AtomicU64>,
) {
    let mut sink = [0; 1024];
    let mut first = true;
    loop {
        if !std::mem::take(&mut first) {
            pace.lock().await.tick().await;
        }
        let Ok(mut tcp) = TcpStream::connect(&address).await else { continue };
        connections.fetch_add(1, Ordering::Relaxed);
        let _ = tcp.write_all(&payload).await;
        while matches!(tcp.read(&mut sink).await, Ok(n) if n > 0) {}
    }
}

fn nonsense() -> [Vec<u8>; 5] {
    let hello = client_hello();
    [
        hello[..hello.len() / 2].to_vec(),
        hello,
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        // The beginning of a frame.
        b"\0\0\0\x40".to_vec(),
        vec![0xa5; 1000],
    ]
}

/// A ClientHello that a TLS 1.3 server accepts (RFC 8446, section 4.1.2).
pub fn client_hello() -> Vec<u8> {
    fn u16_prefixed(bytes: &[u8]) -> Vec<u8> {
        [&(bytes.len() as u16).to_be_bytes()[..], bytes].concat()
    }
    fn extension(kind: u16, content: &[u8]) -> Vec<u8> {
        [&kind.to_be_bytes()[..], &u16_prefixed(content)].concat()
    }
    const X25519: [u8; 2] = [0x00, 0x1d];
    let key_share = [&X25519[..], &u16_prefixed(&[9; 32])].concat();
    let extensions = [
        extension(0x002b, &[2, 0x03, 0x04]), // supported_versions: 1.3
        extension(0x000a, &u16_prefixed(&X25519)), // supported_groups
        extension(0x000d, &u16_prefixed(&[0x08, 0x07, 4, 3])), // signatures: Ed25519, ECDSA
        extension(0x0033, &u16_prefixed(&key_share)), // key_share
    ]
    .concat();
    let mut body = vec![0x03, 0x03];
    body.extend([7; 32]); // random
    body.push(0); // no session id
    body.extend(u16_prefixed(&[0x13, 0x01, 0x13, 0x02])); // AES-GCM
    body.extend([1, 0]); // no compression
    body.extend(u16_prefixed(&extensions));
    let length = (body.len() as u32).to_be_bytes();
    let handshake = [&[1][..], &length[1..], &body].concat();
    [&[0x16, 0x03, 0x01][..], &u16_prefixed(&handshake)].concat()
}
