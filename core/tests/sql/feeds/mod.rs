//! What change feeds contain. `cluster/feeds.rs` tests how they are consumed.

mod commits;
mod generator;
mod mirror;
mod replay;
mod statements;

use quorumlite::{Change, Commit, Config, Consistency, Feed, FeedOptions, Node, Value};

use crate::support::{TEST_TIMEOUT, query};

async fn open_in_memory() -> Node {
    Node::open(Config::new(":memory:").timeout(TEST_TIMEOUT)).await.unwrap()
}

/// The consumer of a node's only feed, which has all tables.
struct Consumer {
    node: Node,
    feed: Feed,
    position: u64,
}

impl Consumer {
    async fn create(node: &Node, snapshot: bool) -> Consumer {
        node.create_feed("all", FeedOptions { snapshot, ..Default::default() }).await.unwrap();
        let feed = node.feed("all").await.unwrap();
        Consumer { node: node.clone(), feed, position: node.feeds().await.unwrap()[0].acknowledged }
    }

    /// All commits since the last call.
    async fn drain(&mut self) -> Vec<Commit> {
        query(&self.node, "SELECT 1", Consistency::Linearizable).await.unwrap();
        let newest = self.node.feeds().await.unwrap()[0].position;
        let mut commits = Vec::new();
        while self.position < newest {
            let commit = self.feed.next(Some(TEST_TIMEOUT)).await.unwrap().expect("a commit");
            self.position += 1;
            assert_eq!(commit.position, self.position);
            commits.push(commit);
        }
        assert!(commits.last().is_none_or(|commit| commit.last), "a partial transaction");
        commits
    }

    /// As [`Consumer::drain`], with one line for each commit.
    async fn lines(&mut self) -> Vec<String> {
        let line = |c: &Commit| c.changes.iter().map(describe).collect::<Vec<_>>().join("; ");
        self.drain().await.iter().map(line).collect()
    }
}

/// For example `update t 1(k=1, v='a') 2(k=2, v='a') new key`. A rowid precedes its row.
fn describe(change: &Change) -> String {
    let mut words = vec![change.op.as_str().to_owned(), change.table.to_string()];
    for (rowid, row) in [(change.old_rowid, &change.before), (change.new_rowid, &change.after)] {
        let Some(row) = row else { continue };
        assert_eq!(row.len(), change.columns.len());
        let fields = change.columns.iter().zip(row).map(|(c, v)| format!("{c}={}", literal(v)));
        let rowid = rowid.map(|rowid| rowid.to_string()).unwrap_or_default();
        words.push(format!("{rowid}({})", fields.collect::<Vec<_>>().join(", ")));
    }
    words.extend(change.key_changed.then(|| "new key".to_owned()));
    words.join(" ")
}

fn literal(value: &Value) -> String {
    match value {
        Value::Null => "NULL".into(),
        Value::Integer(integer) => integer.to_string(),
        Value::Real(real) => format!("{real:?}"),
        Value::Text(text) => format!("'{text}'"),
        Value::Blob(bytes) => format!("{bytes:?}"),
    }
}
