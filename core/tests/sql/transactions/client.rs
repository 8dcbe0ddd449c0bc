//! The tests of conflicts and savepoints again, with the node reached through its socket.

#![allow(clippy::duplicate_mod, reason = "the same tests run in the owner and in a client")]

#[path = "conflicts.rs"]
mod conflicts;
#[path = "savepoints.rs"]
mod savepoints;

use quorumlite::{Config, Node};

use super::{begin, conflict, read, write};

async fn standalone(schema: &[&str]) -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(Config::new(dir.path()).through_socket(true)).await.unwrap();
    node.execute_batch(schema.iter().copied()).await.unwrap();
    (dir, node)
}
