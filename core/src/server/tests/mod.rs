//! An owner and its links in one process.

mod calls;
mod disconnects;
mod socket;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::ipc::client::Link;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::{
    AdminCommand, DropDatabase, Empty, Hello, Reply, VERSIONS, reply, request, to_micros,
};
use crate::{Config, Node, Result, Session, Value};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(started.elapsed() < TIMEOUT, "{what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn open(dir: &Path) -> Node {
    Node::open(Config::new(dir).timeout(TIMEOUT)).await.unwrap()
}

async fn client_of(dir: &Path) -> Node {
    Node::open(Config::new(dir).timeout(TIMEOUT).client_only(true)).await.unwrap()
}

/// Its timeout outlasts [`until`], so a call that ends was cancelled.
fn hello() -> Hello {
    let (min_version, max_version) = VERSIONS.into_inner();
    let timeout_us = to_micros(10 * TIMEOUT);
    Hello { min_version, max_version, timeout_us, ..Hello::default() }
}

async fn try_link(dir: &Path, hello: Hello) -> Result<Option<Link>> {
    Link::connect(dir, hello, Instant::now() + TIMEOUT).await
}

async fn link_with(dir: &Path, hello: Hello) -> Result<Link> {
    until("the owner answers", async || try_link(dir, hello.clone()).await.transpose()).await
}

async fn link_to(dir: &Path) -> Link {
    link_with(dir, hello()).await.unwrap()
}

fn command(command: Command) -> request::Body {
    Call::Command(AdminCommand { command: Some(command) }).into()
}

fn drop_database(name: &str) -> request::Body {
    command(Command::DropDatabase(DropDatabase { name: name.to_owned() }))
}

/// Creates the database `name`, and keeps its write lock. A call that drops it must then wait.
async fn hold_lock(node: &Node, name: &str) -> Session {
    node.create_database(name, None).await.unwrap();
    let database = node.database(name).await.unwrap();
    let session = database.session(Default::default()).unwrap();
    session.execute("BEGIN IMMEDIATE", ()).await.unwrap();
    session
}

async fn until_waiting(node: &Node, calls: u64) {
    let what = format!("{calls} calls wait for the write lock");
    until(&what, async || (node.status().unwrap().write_lock_waiters == calls).then_some(())).await;
}

fn error_code(mut reply: Reply) -> String {
    reply.take_body().unwrap_err().code().as_str().to_owned()
}

async fn assert_works(link: &Link) {
    let reply = link.call(&Call::WaitForLeader(Empty {}).into(), None).await.unwrap();
    assert_eq!(reply.body, Some(reply::Body::Text(link.owner().node_id.clone())));
}
