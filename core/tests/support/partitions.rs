//! [`Partitions`]: three nodes in this process, whose traffic a test can hold back by sender and
//! size.

use std::time::Duration;

use quorumlite::{Config, Node};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{eventually, free_address};

const NAMES: [&str; 3] = ["first-node", "second-node", "third-node"];

/// Some bytes on their way between two nodes.
pub struct Packet {
    pub from: usize,
    pub to: usize,
    pub bytes: usize,
}

/// Whether a packet is held back, and with it the rest of its connection.
type Rule = fn(&Packet) -> bool;

/// The first node is the leader.
pub struct Partitions {
    pub nodes: Vec<Node>,
    rule: watch::Sender<Rule>,
    pub dir: tempfile::TempDir,
}

impl Partitions {
    /// `adjust` gets the number and the configuration of each node.
    pub async fn start(adjust: fn(usize, Config) -> Config) -> Partitions {
        let dir = tempfile::tempdir().expect("a directory");
        let rule = watch::Sender::<Rule>::new(|_| false);
        let mut addresses = Vec::new();
        let mut nodes = Vec::new();
        for (number, name) in NAMES.into_iter().enumerate() {
            let listen = free_address();
            let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
            let address = proxy.local_addr().expect("its address").to_string();
            tokio::spawn(accept(proxy, number, listen.clone(), rule.subscribe()));
            // Without TLS, the proxy can read the sender's name in the handshake.
            let config = Config::new(dir.path().join(name))
                .node_id(name)
                .listen(listen)
                .advertise(&address)
                .join(addresses.first())
                .timeout(Duration::from_secs(30));
            nodes.push(Node::open(adjust(number, config)).await.expect("a node opens"));
            addresses.push(address);
        }
        Partitions { nodes, rule, dir }
    }

    pub fn hold_back(&self, rule: Rule) {
        self.rule.send_replace(rule);
    }

    pub fn heal(&self) {
        self.hold_back(|_| false);
    }

    /// Cuts the first node off, and waits until another one leads.
    pub async fn replace_leader(&self) {
        self.hold_back(|packet| packet.from == 0 || packet.to == 0);
        let leads = |node: &&Node| node.status().is_ok_and(|status| status.state == "leader");
        eventually("another leader", || async { self.nodes[1..].iter().find(leads) }).await;
    }

    pub async fn close(self) {
        self.heal();
        for node in &self.nodes {
            node.close().await.expect("a node closes");
        }
    }
}

async fn accept(proxy: TcpListener, to: usize, target: String, rule: watch::Receiver<Rule>) {
    while let Ok((near, _)) = proxy.accept().await {
        tokio::spawn(forward(near, to, target.clone(), rule.clone()));
    }
}

async fn forward(
    near: TcpStream,
    to: usize,
    target: String,
    rule: watch::Receiver<Rule>,
) -> Option<()> {
    let mut hello = [0; 512];
    near.peek(&mut hello).await.ok()?;
    let hello = String::from_utf8_lossy(&hello);
    let from = (0..NAMES.len()).find(|from| *from != to && hello.contains(NAMES[*from]));
    let from = from.unwrap_or(to);
    let far = TcpStream::connect(target).await.ok()?;
    near.set_nodelay(true).and(far.set_nodelay(true)).ok()?;
    let (near_in, near_out) = near.into_split();
    let (far_in, far_out) = far.into_split();
    tokio::select! {
        end = copy(near_in, far_out, [from, to], rule.clone()) => end,
        end = copy(far_in, near_out, [to, from], rule) => end,
    }
}

async fn copy(
    mut input: OwnedReadHalf,
    mut output: OwnedWriteHalf,
    [from, to]: [usize; 2],
    mut rule: watch::Receiver<Rule>,
) -> Option<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let bytes = input.read(&mut buffer).await.ok().filter(|bytes| *bytes > 0)?;
        rule.wait_for(|holds_back| !holds_back(&Packet { from, to, bytes })).await.ok()?;
        output.write_all(&buffer[..bytes]).await.ok()?;
    }
}
