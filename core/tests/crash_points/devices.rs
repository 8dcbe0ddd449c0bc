//! Cuts the power of a dial-out replica at each sync point. It then starts offline, and must read
//! a committed state of each database.

use std::path::Path;

use quorumlite::{Config, Consistency, Node, Result, Rights, Role, SessionOptions, params};

use crate::calls::Watch;
use crate::model::{Loss, Mark, Op, Random};
use crate::support::{SECRET, TEST_TIMEOUT, eventually, free_address, integer, member, query};
use crate::{seed, temporary};

/// `main` gets its first commit after the device's first copy.
const DATABASES: [&str; 3] = ["a", "b", "main"];

/// A member, and what a device needs to follow it.
struct Server {
    node: Node,
    address: String,
    token: Option<String>,
}

impl Server {
    async fn start(dir: &Path, issues_token: bool) -> Result<Server> {
        let address = free_address();
        let node = Node::open(member(dir, "n1", &address, &[]).max_log_bytes(1 << 20)).await?;
        for name in ["a", "b"] {
            node.create_database(name, None).await?;
        }
        let names = DATABASES.map(String::from).to_vec();
        let token = node.issue_token("till", Rights::Read, None, Some(names)).await?;
        Ok(Server { node, address, token: issues_token.then_some(token) })
    }

    fn device(&self, root: &Path) -> Config {
        let config = Config::new(root.join("device")).role(Role::Learner).join([&self.address]);
        match &self.token {
            Some(token) => config.token(token),
            None => config.secret(SECRET),
        }
    }

    /// Adds the row `number` to each database.
    async fn write(&self, number: i64) -> Result<()> {
        for name in DATABASES {
            let database = self.node.database(name).await?;
            if number == 1 {
                database.execute("CREATE TABLE t(n UNIQUE, bytes)", ()).await?;
            }
            database.execute("INSERT INTO t VALUES (?, randomblob(3000))", params![number]).await?;
        }
        Ok(())
    }

    /// Writes until the log no longer has its present entries.
    async fn overflow_log(&self) -> Result<()> {
        let last = self.node.status()?.applied_index;
        eventually("a purge", || async {
            let sql = "UPDATE t SET bytes = randomblob(60000) WHERE n = 1";
            self.node.execute(sql, ()).await.expect("a write");
            (self.node.status().ok()?.purged_index > last).then_some(())
        })
        .await;
        Ok(())
    }
}

/// Lets the device in `root` apply commits, checkpoint, and catch up through a transfer.
async fn follow(server: &Server, root: &Path, watch: &Watch) -> Result<()> {
    let config = server.device(root).timeout(TEST_TIMEOUT);
    let write = async |device: &Node, number| -> Result<()> {
        server.write(number).await?;
        query(device, "SELECT 1", Consistency::Linearizable).await?;
        // The device may still be syncing the last row.
        watch.mark(Mark::Acknowledged(number - 1));
        Ok(())
    };
    let device = Node::open(config.clone()).await?;
    watch.mark(Mark::Acknowledged(0));
    for number in 1..=4 {
        write(&device, number).await?;
    }
    device.close().await?;

    server.write(5).await?;
    server.overflow_log().await?;
    let device = Node::open(config).await?;
    for number in 6..=7 {
        write(&device, number).await?;
    }
    device.close().await
}

/// Returns the lowest number of rows in a database of `device`.
async fn read_all(device: &Node) -> Result<i64> {
    let mut fewest = i64::MAX;
    for name in DATABASES {
        // Unlike a single query, a session makes later reads wait for the log index that it saw.
        let session = device.database(name).await?.session(SessionOptions::default())?;
        let number = async |sql: &str| session.execute(sql, ()).await.map(|r| integer(r.rows()));
        if number("SELECT count(*) FROM sqlite_schema WHERE name = 't'").await? == 0 {
            fewest = 0;
            continue;
        }
        assert_eq!(number("SELECT integrity_check = 'ok' FROM pragma_integrity_check").await?, 1);
        let rows = number("SELECT count(*) FROM t").await?;
        assert_eq!(number("SELECT ifnull(max(n), 0) FROM t").await?, rows);
        fewest = fewest.min(rows);
    }
    Ok(fewest)
}

async fn read_offline(config: Config) -> Result<i64> {
    let device = Node::open(config.timeout(TEST_TIMEOUT)).await?;
    let rows = tokio::time::timeout(TEST_TIMEOUT, read_all(&device)).await;
    device.close().await.and(rows.expect("the reads do not wait for the cluster"))
}

/// Tries one in `sample` of the possible power cuts.
async fn cut_power(has_token: bool, sample: u64) {
    let server_dir = temporary();
    let server = Server::start(server_dir.path(), has_token).await.expect("a server");
    let root = temporary();
    let watch = Watch::new(root.path());
    follow(&server, root.path(), &watch).await.expect("the device follows");
    server.node.close().await.expect("closed");

    let (mut disk, ops) = watch.recorded();
    let mut random = Random(seed());
    let mut durable_rows = None;
    let mut cuts = 0;
    for (step, op) in ops.iter().enumerate() {
        for loss in [Loss::All, Loss::LastWriteTorn, Loss::Random] {
            if durable_rows.is_none() || !op.is_sync_point() || random.below(sample) != 0 {
                continue;
            }
            let after = temporary();
            disk.after_power_cut(loss, &mut random, after.path());
            let rows = read_offline(server.device(after.path())).await;
            let rows = rows.unwrap_or_else(|error| panic!("step {step}, {loss:?}: {error}"));
            assert!(Some(rows) >= durable_rows, "step {step}, {loss:?}: only {rows} rows");
            cuts += 1;
        }
        if let Op::Mark(Mark::Acknowledged(rows)) = op {
            durable_rows = Some(*rows);
        }
        disk.perform(op);
    }
    println!("{cuts} power cuts");
    assert!(cuts > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_with_a_token_reads_offline_after_a_sample_of_power_cuts() {
    cut_power(true, 16).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: injects many faults"]
async fn a_device_with_a_token_reads_offline_after_every_power_cut() {
    cut_power(true, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: injects many faults"]
async fn a_replica_without_a_token_reads_offline_after_every_power_cut() {
    cut_power(false, 1).await;
}
