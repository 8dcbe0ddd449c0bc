//! [`Writers`]: applications that keep writing rows of 3 kB, and record when they commit.

use std::thread::scope;
use std::time::Duration;

use quorumlite::{Consistency, Node, ReadOptions, Result, Session, SessionOptions, params};
use tokio::time::sleep;

use super::liveness::BOUND;
use crate::workloads::{Client, counter};
use crate::world::world;
use crate::{kernel, rng};

const ROW_BYTES: usize = 3000;
const WRITE: &str = "REPLACE INTO ballast VALUES (0, ?)";
const READ_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy)]
pub struct Writers {
    /// They take the write lock as a driver does, instead of sending single writes.
    pub use_sessions: bool,
    /// They also read, so that their nodes hold read leases.
    pub read: bool,
    /// The longest pause between two writes.
    pub think_time: Duration,
}

impl Writers {
    /// Writes for `time` on each of `machines`. Returns for each the times of its commits until
    /// then.
    pub fn run(self, machines: &[usize], time: Duration) -> Vec<Vec<Duration>> {
        let end = kernel::now() + time;
        let run_on = move |machine| {
            let work = move |node| async move {
                let client = Client::new(machine, node);
                tokio::join!(self.write_until(&client, end), self.read_until(&client.node, end)).0
            };
            world().call(machine, time + BOUND, work).unwrap_or_default()
        };
        scope(|threads| {
            let start = |&machine| threads.spawn(move || run_on(machine));
            let writers: Vec<_> = machines.iter().map(start).collect();
            writers.into_iter().map(|writer| writer.join().expect("no panic")).collect()
        })
    }

    async fn write_until(self, client: &Client, end: Duration) -> Vec<Duration> {
        let session = client.node.session(SessionOptions::default()).expect("the node is open");
        let mut commits = Vec::new();
        while kernel::now() < end {
            let result = client.call(WRITE, self.write(&client.node, &session)).await;
            if result.is_ok() && kernel::now() <= end {
                commits.push(kernel::now());
            }
            sleep(rng::up_to(self.think_time)).await;
        }
        commits
    }

    async fn write(self, node: &Node, session: &Session) -> Result<()> {
        let row = params![rng::bytes(ROW_BYTES)];
        if !self.use_sessions {
            return node.execute(WRITE, row).await.map(drop);
        }
        if session.in_transaction() {
            session.execute("ROLLBACK", ()).await?;
        }
        session.execute("BEGIN IMMEDIATE", ()).await?;
        session.execute(WRITE, row).await?;
        session.execute("COMMIT", ()).await.map(drop)
    }

    async fn read_until(self, node: &Node, end: Duration) {
        while self.read && kernel::now() < end {
            let consistency = Some(Consistency::Acknowledged);
            let options = ReadOptions { consistency, ..Default::default() };
            _ = node.query_with(counter::READ.into(), options).await;
            sleep(READ_INTERVAL).await;
        }
    }
}
