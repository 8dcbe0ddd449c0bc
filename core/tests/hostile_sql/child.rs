//! The process that runs the statements: it may crash, and then the parent knows which one did it.
//!
//! It is this executable running [`child_nodes`], a server and a device that read commands from
//! standard input. The device is reopened periodically.

use std::io::{BufRead, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use quorumlite::http::{self, HttpOptions, Server};
use quorumlite::{Config, Consistency, Node, ReadOptions, Rights, Role, WriteOptions};

use crate::call::{Call, Kind};
use crate::support;

const CHILD: &str = "QUORUMLITE_HOSTILE_SQL_CHILD";

/// That of each call.
pub const TIMEOUT: Duration = Duration::from_secs(2);
/// How far a call may overrun it on a busy machine.
pub const SLACK: Duration = Duration::from_secs(8);
/// How long the parent waits for an answer before it calls the child hung.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// The entry point of the child process, not a test.
#[test]
fn child_nodes() {
    let Ok(dir) = std::env::var(CHILD) else { return };
    // One write: standard output is line-buffered, and a panic may come from any thread.
    std::panic::set_hook(Box::new(|info| {
        let text = info.to_string().replace('\n', " ");
        println!("\npanic {text}");
    }));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(handle_command(Path::new(&dir)));
}

/// The handle that the HTTP server gets.
static HTTP: OnceLock<Node> = OnceLock::new();

fn prepare_http(_: HttpOptions, _: std::net::SocketAddr) -> quorumlite::Result<Server> {
    Ok(Box::new(|_, node, stop| {
        _ = HTTP.set(node);
        Box::pin(async move { stop.cancelled().await })
    }))
}

async fn handle_command(dir: &Path) {
    // The address is kept, since the nodes may be started again.
    let file = dir.join("address");
    let address = std::fs::read_to_string(&file).unwrap_or_else(|_| support::free_address());
    std::fs::write(&file, &address).expect("the address");
    http::install(prepare_http);
    let first =
        match Node::open(support::member(dir, "n1", &address, &[]).http("127.0.0.1:0")).await {
            Ok(node) => node,
            Err(e) => return println!("\nanswer 0 {:?} {} {e}", e.kind(), e.code().as_str()),
        };
    let token = first.issue_token("device", Rights::Write, None, None).await.expect("a token");
    let device = Config::new(dir.join("device")).role(Role::Learner).join([address]).token(token);
    let mut other = match Node::open(device.clone()).await {
        Ok(node) => node,
        Err(e) => return println!("\nanswer 0 {:?} {} {e}", e.kind(), e.code().as_str()),
    };
    println!("\nanswer 0 Open");
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("a line");
        let begin = Instant::now();
        let answer = match &*line {
            "check" => check(&first, &other).await,
            "reopen" => {
                other.close().await.expect("a node closes");
                match Node::open(device.clone()).await {
                    Ok(node) => {
                        other = node;
                        "Ok".to_string()
                    }
                    Err(e) => format!("{:?} {} {e}", e.kind(), e.code().as_str()),
                }
            }
            "end" => break,
            call => {
                let call = Call::from_line(call);
                let http = HTTP.get().expect("a server");
                run([&first, http, &other][call.sender], &call).await
            }
        };
        println!("\nanswer {} {}", begin.elapsed().as_millis(), answer.replace('\n', " "));
    }
    other.close().await.expect("a node closes");
    first.close().await.expect("a node closes");
    println!("\nanswer 0 Closed");
}

async fn run(node: &Node, call: &Call) -> String {
    let write = WriteOptions { timeout: Some(TIMEOUT), ..Default::default() };
    let result = match call.kind {
        Kind::Execute => node.execute_with(call.statements[0].clone(), write).await.map(drop),
        Kind::Batch => node.execute_batch_with(call.statements.clone(), write).await.map(drop),
        Kind::Query => {
            let options = ReadOptions { timeout: Some(TIMEOUT), ..ReadOptions::default() };
            node.query_with(call.statements[0].clone(), options).await.map(drop)
        }
    };
    match result {
        Ok(()) => "Ok".to_string(),
        Err(e) => format!("{:?} {} {}", e.kind(), e.code().as_str(), shorten(e.message())),
    }
}

fn shorten(message: &str) -> String {
    message.chars().take(300).collect()
}

/// Whether both nodes write and read, and have the same content.
async fn check(first: &Node, second: &Node) -> String {
    let alive = "SELECT 1";
    for node in [first, second] {
        if let Err(e) = node.execute(alive, ()).await {
            return format!("{:?} {} a write afterwards: {e}", e.kind(), e.code().as_str());
        }
        if let Err(e) = support::query(node, alive, Consistency::Acknowledged).await {
            return format!("{:?} {} a read afterwards: {e}", e.kind(), e.code().as_str());
        }
    }
    let deadline = Instant::now() + HANG_TIMEOUT / 2;
    loop {
        let (one, two) = match (first.content_hash().await, second.content_hash().await) {
            (Ok(one), Ok(two)) => (one, two),
            (Err(e), _) | (_, Err(e)) => {
                return format!("{:?} {} hashing: {e}", e.kind(), e.code().as_str());
            }
        };
        // A device with a token skips the entries that change no page.
        if one.hash == two.hash {
            return "Ok".into();
        } else if one.index == two.index {
            return "Differs DIFFERS".into();
        }
        if Instant::now() > deadline {
            return format!("Behind BEHIND at {} and {}", one.index, two.index);
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The child's response, or the reason there was none.
#[derive(Debug, Clone)]
pub struct Answer {
    pub milliseconds: u64,
    /// An error kind, or a failure label defined by this test.
    pub kind: String,
    pub rest: String,
}

/// A running child, seen from the parent.
pub struct Process {
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<String>,
    panic: Option<String>,
}

impl Process {
    /// Starts the nodes in `dir` and returns the result of opening them.
    pub fn start(dir: &Path) -> (Process, Answer) {
        let mut child = Command::new(std::env::current_exe().expect("this executable"))
            .args(["child::child_nodes", "--exact", "--nocapture", "--test-threads=1"])
            .env(CHILD, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("a child process");
        let stdin = child.stdin.take().expect("its input");
        let lines = support::process::read_lines(child.stdout.take().expect("its output"));
        let mut process = Process { child, stdin, lines, panic: None };
        let answer = process.answer();
        (process, answer)
    }

    pub fn ask(&mut self, line: &str) -> Answer {
        // If the child has exited, the next read detects it.
        let _ = writeln!(self.stdin, "{line}").and_then(|()| self.stdin.flush());
        self.answer()
    }

    fn answer(&mut self) -> Answer {
        let own = |kind: &str, rest: String| Answer { milliseconds: 0, kind: kind.into(), rest };
        let end = Instant::now() + HANG_TIMEOUT;
        loop {
            match self.lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(line) => {
                    if let Some(text) = line.strip_prefix("panic ") {
                        self.panic.get_or_insert_with(|| text.to_string());
                    }
                    let Some(answer) = line.strip_prefix("answer ") else { continue };
                    if let Some(text) = self.panic.take() {
                        return own("Panic", text);
                    }
                    let mut words = answer.splitn(3, ' ');
                    let milliseconds = words.next().and_then(|w| w.parse().ok()).unwrap_or(0);
                    let kind = words.next().unwrap_or_default().to_string();
                    let rest = words.next().unwrap_or_default().to_string();
                    return Answer { milliseconds, kind, rest };
                }
                Err(RecvTimeoutError::Timeout) => return own("Hung", String::new()),
                Err(RecvTimeoutError::Disconnected) => {
                    let status = self.child.wait().expect("its end");
                    return own("Crashed", status.to_string());
                }
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Kill the child even if the test fails.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
