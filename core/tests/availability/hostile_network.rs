//! Malicious traffic does not stop writes, change the leader or cause unbounded memory use. All
//! traffic stays on 127.0.0.1.

use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite::{Config, Consistency, Node, params};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::support::unauthenticated::client_hello;
use crate::support::{
    TEST_TIMEOUT, equal_content, eventually, free_address, integer, member, query,
};

/// The latency limit during an attack, well below the call timeout.
const MAX_WRITE_LATENCY: Duration = Duration::from_secs(5);
/// The allowed memory growth, including the attacker's.
const GROWTH: u64 = 256 * 1024 * 1024;
/// Idle connections per port: above the limit for unauthenticated connections.
const IDLE: usize = 150;

// ---- the cluster -------------------------------------------------------------------------------

type Form = fn(&Path, &str, &str, &[&str]) -> Config;

fn plain(dir: &Path, id: &str, listen: &str, join: &[&str]) -> Config {
    Config::new(dir.join(id))
        .node_id(id)
        .listen(listen)
        .join(join.iter().copied())
        .timeout(Duration::from_secs(30))
}

#[derive(Default)]
struct Pace {
    writes: AtomicI64,
    longest_us: AtomicU64,
}

/// Three nodes with a steady writer on each.
struct Target {
    dir: TempDir,
    form: Form,
    addresses: Vec<String>,
    nodes: Vec<Node>,
    paces: Vec<Arc<Pace>>,
    writers: Vec<JoinHandle<()>>,
    stop: watch::Sender<bool>,
    term: u64,
    leader: Option<String>,
    memory: u64,
}

impl Target {
    async fn start(form: Form) -> Target {
        let dir = tempfile::tempdir().unwrap();
        let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
        let mut nodes = Vec::new();
        for (i, listen) in addresses.iter().enumerate() {
            let join: &[&str] = if i == 0 { &[] } else { &[&addresses[0]] };
            let id = format!("n{}", i + 1);
            nodes.push(Node::open(form(dir.path(), &id, listen, join)).await.unwrap());
        }
        nodes[0].execute("CREATE TABLE t(node INTEGER, sequence INTEGER)", ()).await.unwrap();
        equal_content(&nodes.iter().collect::<Vec<_>>()).await;
        let (stop, stopped) = watch::channel(false);
        let paces: Vec<Arc<Pace>> = (0..3).map(|_| Arc::default()).collect();
        let writers = nodes.iter().zip(&paces).enumerate().map(|(i, (node, pace))| {
            tokio::spawn(write(node.clone(), i as i64, pace.clone(), stopped.clone()))
        });
        let writers = writers.collect();
        let status = nodes[0].status().unwrap();
        BUILD.get_or_init(|| status.feature_version);
        let term = status.term;
        let leader = status.leader_id;
        let mut target =
            Target { dir, form, addresses, nodes, paces, writers, stop, term, leader, memory: 0 };
        target.assert_progress("the start", 20).await;
        target.memory = resident_bytes();
        target
    }

    fn cluster_id(&self) -> Vec<u8> {
        let id = self.nodes[0].status().unwrap().cluster_id;
        (0..16).map(|i| u8::from_str_radix(&id[2 * i..2 * i + 2], 16).unwrap()).collect()
    }

    /// Asserts that every node keeps writing and the cluster is unchanged.
    async fn assert_progress(&self, after: &str, writes: i64) {
        let count = || self.paces.iter().map(|pace| pace.writes.load(Ordering::SeqCst));
        let before: Vec<i64> = count().collect();
        eventually(&format!("writes on all nodes after {after}"), || async {
            count().zip(&before).all(|(now, before)| now >= before + writes).then_some(())
        })
        .await;
        for (node, pace) in self.nodes.iter().zip(&self.paces) {
            let longest = Duration::from_micros(pace.longest_us.load(Ordering::SeqCst));
            assert!(longest < MAX_WRITE_LATENCY, "{after}: a write on {node:?} took {longest:?}");
            let status = node.status().unwrap();
            assert_eq!((status.term, &status.leader_id), (self.term, &self.leader), "{after}");
        }
        if self.memory > 0 {
            let grown = resident_bytes().saturating_sub(self.memory);
            assert!(grown < GROWTH, "{after}: the process grew by {grown} bytes");
        }
    }

    /// Stops the writers and checks that every node has each write once.
    async fn finish(mut self) {
        self.assert_progress("everything", 10).await;
        self.stop.send_replace(true);
        for writer in self.writers.drain(..) {
            writer.await.unwrap();
        }
        equal_content(&self.nodes.iter().collect::<Vec<_>>()).await;
        for node in &self.nodes {
            for (i, pace) in self.paces.iter().enumerate() {
                let sql =
                    format!("SELECT count(*), count(DISTINCT sequence) FROM t WHERE node = {i}");
                let rows = query(node, &sql, Consistency::None).await.unwrap();
                let written = pace.writes.load(Ordering::SeqCst);
                assert_eq!(integer(&rows), written);
                assert_eq!(rows.get(0).unwrap()[1].as_i64(), Some(written));
            }
        }
        for node in &self.nodes {
            node.close().await.unwrap();
        }
    }
}

async fn write(node: Node, id: i64, pace: Arc<Pace>, stopped: watch::Receiver<bool>) {
    while !*stopped.borrow() {
        let sequence = pace.writes.load(Ordering::SeqCst);
        let started = Instant::now();
        node.execute("INSERT INTO t VALUES (?, ?)", params![id, sequence]).await.expect("a write");
        let micros = started.elapsed().as_micros() as u64;
        pace.longest_us.fetch_max(micros, Ordering::SeqCst);
        pace.writes.fetch_add(1, Ordering::SeqCst);
    }
}

/// This process's resident memory, or 0 if unavailable.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|l| l.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}

// ---- hostile bytes -----------------------------------------------------------------------------

/// Marsaglia, "Xorshift RNGs" (2003): the same garbage in every run.
struct Garbage(u64);

impl Garbage {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| (self.next() >> 32) as u8).collect()
    }
}

fn varint(mut n: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while n >= 0x80 {
        bytes.push(n as u8 | 0x80);
        n >>= 7;
    }
    bytes.push(n as u8);
    bytes
}

fn framed(message: &[u8]) -> Vec<u8> {
    [&(message.len() as u32).to_be_bytes()[..], message].concat()
}

/// See `VERSION` in the transport's `wire.rs`.
const PROTOCOL_VERSION: u8 = 3;
/// The feature version of the target nodes.
static BUILD: OnceLock<u32> = OnceLock::new();

/// The first message of a node: magic, versions, cluster, name, lane, build.
fn hello(cluster_id: &[u8], lane: u8) -> Vec<u8> {
    let mut message = vec![0x0d];
    message.extend(0x514c_5450_u32.to_le_bytes());
    message.extend([0x10, PROTOCOL_VERSION, 0x18, PROTOCOL_VERSION]);
    if !cluster_id.is_empty() {
        message.extend([0x22, cluster_id.len() as u8]);
        message.extend(cluster_id);
    }
    message.extend(b"\x2a\x07hostile");
    message.extend([0x30, lane]);
    let version = *BUILD.get().expect("a target was started") as u8;
    message.extend([0x5a, 6, 0x08, version, 0x10, version, 0x28, version]);
    framed(&message)
}

fn request(id: u64, method: u8, body: &[u8]) -> Vec<u8> {
    let head = [&[0x08][..], &varint(id), &[0x10, 1, 0x18, method, 0x2a]].concat();
    framed(&[&head[..], &varint(body.len() as u64), body].concat())
}

const PING: u8 = 35;
/// The leading byte of a response's body, and of its error.
const BODY: u8 = 0x2a;
const ERROR: u8 = 0x22;

async fn connect(address: &str) -> TcpStream {
    TcpStream::connect(address).await.expect("the port is open")
}

/// Ignores errors: the node may close the connection at any point.
async fn send(address: &str, bytes: &[u8]) -> TcpStream {
    let mut tcp = connect(address).await;
    let _ = timeout(Duration::from_secs(2), tcp.write_all(bytes)).await;
    tcp
}

async fn frame(tcp: &mut TcpStream) -> Vec<u8> {
    let read = async {
        let length = tcp.read_u32().await.expect("a frame");
        let mut frame = vec![0; length as usize];
        tcp.read_exact(&mut frame).await.expect("a frame");
        frame
    };
    timeout(TEST_TIMEOUT, read).await.expect("a frame in time")
}

/// Calls a method and returns whether the answer is a body or an error.
async fn call(tcp: &mut TcpStream, id: u64, method: u8, body: &[u8]) -> u8 {
    tcp.write_all(&request(id, method, body)).await.expect("a request is taken");
    let head = [&[0x08][..], &varint(id), &[0x10, 2]].concat();
    loop {
        // The node's keep-alive pings come in between.
        if let Some(rest) = frame(tcp).await.strip_prefix(&head[..]) {
            return rest.first().copied().unwrap_or(BODY);
        }
    }
}

/// A peer whose hello the node has accepted.
async fn accepted_peer(address: &str, cluster_id: &[u8], lane: u8) -> TcpStream {
    let mut tcp = send(address, &hello(cluster_id, lane)).await;
    frame(&mut tcp).await;
    let answer = call(&mut tcp, 1, PING, &[]).await;
    assert_eq!(answer, if cluster_id.is_empty() { ERROR } else { BODY });
    tcp
}

/// The node ends each of these connections by itself.
async fn assert_disconnected(connections: Vec<TcpStream>) {
    for mut tcp in connections {
        let mut sink = [0; 4096];
        let end = async { while matches!(tcp.read(&mut sink).await, Ok(n) if n > 0) {} };
        timeout(TEST_TIMEOUT, end).await.expect("the node ends the connection");
    }
}

// ---- attacks -----------------------------------------------------------------------------------

async fn garbage(addresses: &[String], seed: u64) {
    let mut garbage = Garbage(seed);
    for round in 0..60 {
        for address in addresses {
            let length = 1 << (garbage.next() % 17);
            let mut bytes = garbage.bytes(length);
            match round % 4 {
                // Looks like TLS at first.
                0 => bytes.splice(0..0, [0x16, 0x03, 0x01, 0x02, 0x00]).for_each(drop),
                // Looks like one of our frames at first.
                1 => bytes.splice(0..0, (length as u32).to_be_bytes()).for_each(drop),
                _ => {}
            }
            drop(send(address, &bytes).await);
        }
    }
}

/// A ClientHello that is truncated or followed by garbage.
async fn client_hellos(addresses: &[String]) {
    let whole = client_hello();
    let mut garbage = Garbage(99);
    for address in addresses {
        for length in (1..whole.len()).step_by(7) {
            drop(send(address, &whole[..length]).await);
        }
        for behind in [garbage.bytes(1000), vec![0x16; 3000], whole.clone(), vec![0x17, 3, 3, 0, 9]]
        {
            drop(send(address, &[&whole[..], &behind].concat()).await);
        }
    }
}

/// Connections that close immediately, half of them with a reset.
async fn connect_and_close(addresses: &[String]) {
    for i in 0..200 {
        for address in addresses {
            let tcp = connect(address).await;
            if i % 2 == 0 {
                tcp.set_zero_linger().unwrap();
            }
        }
    }
}

/// Connections that start a handshake and stall.
async fn half_open(addresses: &[String]) -> Vec<TcpStream> {
    let tls = client_hello();
    let frame = hello(&[], 1);
    let mut held = Vec::new();
    for address in addresses {
        for bytes in [&tls[..1], &tls[..40], &tls[..], &frame[..1], &frame[..4], &frame[..10]] {
            held.push(send(address, bytes).await);
        }
    }
    held
}

async fn idle(addresses: &[String]) -> Vec<TcpStream> {
    let mut held = Vec::new();
    for address in addresses {
        for _ in 0..IDLE {
            held.push(connect(address).await);
        }
    }
    held
}

/// Sends invalid hellos and frames to a node without TLS.
async fn bad_frames(addresses: &[String], cluster_id: &[u8]) {
    let oversized = 0xffff_ffff_u32.to_be_bytes();
    let good = hello(cluster_id, 1);
    let mut wrong_magic = good.clone();
    wrong_magic[5] ^= 1;
    let wrong_cluster = hello(&[0xee; 16], 1);
    let hellos: [&[u8]; 9] = [
        &oversized,
        &[0; 4],
        &[0; 4096],
        &framed(&[0xff; 100]),
        &framed(b"\x0d"),
        &65_537_u32.to_be_bytes(),
        &wrong_magic,
        &wrong_cluster,
        &hello(cluster_id, 77),
    ];
    for address in addresses {
        for bytes in hellos {
            let mut refused = send(address, bytes).await;
            // Its answer, if there is one, need not be read.
            let _ = timeout(Duration::from_millis(5), refused.read_u8()).await;
        }
        for lane in [1, 2, 3] {
            for bytes in [&oversized[..], &framed(&[0xff; 100]), &framed(b"\x08")] {
                let mut tcp = accepted_peer(address, cluster_id, lane).await;
                tcp.write_all(bytes).await.unwrap();
                assert_disconnected(vec![tcp]).await;
            }
        }
    }
}

/// Sends malformed requests with and without the cluster ID. Each must get a response and have no
/// effect.
async fn bad_requests(addresses: &[String], cluster_id: &[u8]) {
    for address in addresses {
        for claimed in [cluster_id, &[]] {
            let mut tcp = accepted_peer(address, claimed, 2).await;
            for (id, method) in (100..).zip(0..60) {
                let answer = call(&mut tcp, id, method, &[0xff; 50]).await;
                assert_eq!(answer, ERROR, "method {method}");
            }
            // The connection still works.
            let fine = !claimed.is_empty();
            let answer = call(&mut tcp, 200, PING, &[]).await;
            assert_eq!(answer, if fine { BODY } else { ERROR }, "a ping");
        }
    }
}

/// Accepted peers that keep sending requests and never read a response.
async fn never_reading(addresses: &[String], cluster_id: &[u8]) -> Vec<TcpStream> {
    let asking: Vec<u8> = (0..100).flat_map(|id| request(id, PING, &[7; 1000])).collect();
    let mut held = Vec::new();
    for address in addresses {
        for _ in 0..3 {
            let mut tcp = accepted_peer(address, cluster_id, 2).await;
            let mut rounds = 0;
            while rounds < 100
                && timeout(Duration::from_millis(200), tcp.write_all(&asking)).await.is_ok()
            {
                rounds += 1;
            }
            held.push(tcp);
        }
    }
    held
}

/// Accepted peers that stall, some in the middle of a large frame.
async fn stalled_peers(addresses: &[String], cluster_id: &[u8]) -> Vec<TcpStream> {
    const LARGE: u32 = 31 * 1024 * 1024;
    let mut held = Vec::new();
    for address in addresses {
        for lane in [1, 2, 3, 2, 3] {
            held.push(accepted_peer(address, cluster_id, lane).await);
            let mut tcp = accepted_peer(address, cluster_id, lane).await;
            if lane != 1 {
                tcp.write_all(&LARGE.to_be_bytes()).await.unwrap();
            }
            tcp.write_all(&[0, 0, 0]).await.unwrap();
            held.push(tcp);
        }
    }
    held
}

/// A node joins while idle connections hold all permits for unauthenticated connections.
async fn join_during_flood(target: &mut Target) {
    let crowd = idle(&target.addresses).await;
    let address = free_address();
    let join = [target.addresses[0].as_str(), target.addresses[1].as_str()];
    let config = (target.form)(target.dir.path(), "n4", &address, &join);
    let fourth = Node::open(config).await.expect("a node joins through a crowd");
    assert_eq!(fourth.status().unwrap().members.len(), 4);
    target.nodes.push(fourth);
    assert_disconnected(crowd).await;
}

// ---- the tests ---------------------------------------------------------------------------------

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_cluster_with_a_secret_stays_available_under_attack() {
    let mut target = Target::start(member).await;
    let ports = target.addresses.clone();
    let held = half_open(&ports).await;
    target.assert_progress("half-open connections", 5).await;
    garbage(&ports, 1).await;
    target.assert_progress("garbage", 5).await;
    client_hellos(&ports).await;
    target.assert_progress("broken TLS", 5).await;
    connect_and_close(&ports).await;
    target.assert_progress("connections that come and go", 5).await;
    join_during_flood(&mut target).await;
    target.assert_progress("a crowd of idle connections", 5).await;
    assert_disconnected(held).await;
    target.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "timed: waits for real timeouts or measures time"]
async fn a_cluster_without_tls_stays_available_under_attack() {
    let target = Target::start(plain).await;
    let ports = target.addresses.clone();
    let cluster_id = target.cluster_id();
    let mut held = half_open(&ports).await;
    target.assert_progress("half-open connections", 5).await;
    held.extend(stalled_peers(&ports, &cluster_id).await);
    target.assert_progress("peers that fall silent", 5).await;
    let deaf = never_reading(&ports, &cluster_id).await;
    target.assert_progress("peers that never read", 5).await;
    garbage(&ports, 2).await;
    target.assert_progress("garbage", 5).await;
    client_hellos(&ports).await;
    target.assert_progress("TLS where none is spoken", 5).await;
    bad_frames(&ports, &cluster_id).await;
    target.assert_progress("bad frames", 5).await;
    bad_requests(&ports, &cluster_id).await;
    target.assert_progress("bad requests", 5).await;
    assert_disconnected(held).await;
    drop(deaf);
    target.finish().await;
}
