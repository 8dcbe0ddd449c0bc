//! Quorumlite under test: a standalone node, or members of a cluster on loopback, over TLS.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use load::{
    ADD, CREATE, CREATE_COUNTERS, Caller, INSERT, INSERT_COUNTER, MAX_ID, Result, SELECT,
    SELECT_COUNTER, Subject, UPDATE_COUNTER,
};
use quorumlite::{
    Config, Consistency, Node, ReadOptions, Role, Rows, Statement, Transaction, TransactionOptions,
    Value, params,
};
use tokio::sync::Mutex;

use crate::changes::consumers::{CREDENTIAL, create_webhook};

/// The deadline of a call; nothing here should come near it.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The polling interval while a node catches up.
const POLL: Duration = Duration::from_millis(2);

/// The nodes that this process has, by their numbers.
pub struct Members {
    dir: PathBuf,
    addresses: Vec<String>,
    /// Members with higher numbers are learners.
    voters: usize,
    /// The lowest number here.
    first: usize,
    nodes: Mutex<BTreeMap<usize, Node>>,
}

impl Members {
    /// Opens them one after the other, those whose numbers are `here`. Without ports they are standalone.
    pub async fn open(
        dir: PathBuf,
        ports: &[u16],
        voters: usize,
        here: Range<usize>,
        fresh: bool,
        webhook: Option<&str>,
    ) -> Result<Members> {
        let addresses: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let members =
            Members { dir, addresses, voters, first: here.start, nodes: Mutex::default() };
        for number in here {
            let node = Node::open(members.config(number)).await?;
            if fresh && (number == 0 || ports.is_empty()) {
                node.execute(CREATE, ()).await?;
                if let Some(url) = webhook {
                    create_webhook(&node, url).await?;
                }
            }
            members.nodes.lock().await.insert(number, node);
        }
        Ok(members)
    }

    fn config(&self, number: usize) -> Config {
        let credentials = BTreeMap::from([(CREDENTIAL.0.to_owned(), CREDENTIAL.1.to_owned())]);
        let mut config = Config::new(self.dir.join(format!("n{number}")))
            .timeout(TIMEOUT)
            .credentials(credentials);
        if let Some(address) = self.addresses.get(number) {
            config = config
                .node_id(format!("n{number}"))
                .listen(address)
                .role(if number < self.voters { Role::Voter } else { Role::Learner })
                .secret("a secret of the benchmarks");
        }
        match self.addresses.first() {
            Some(first) if number > 0 => config.join([first]),
            _ => config,
        }
    }

    async fn node(&self, number: usize) -> Result<Node> {
        let nodes = self.nodes.lock().await;
        nodes.get(&number).cloned().ok_or_else(|| format!("there is no node {number}").into())
    }

    async fn number(&self, sql: &str, consistency: Consistency) -> Result<i64> {
        let options = ReadOptions { consistency: Some(consistency), ..ReadOptions::default() };
        let rows = self.node(self.first).await?.query_with(Statement::from(sql), options).await?;
        match rows.iter().next().map(|row| row[0].clone()) {
            Some(Value::Integer(n)) => Ok(n),
            other => Err(format!("not a number: {other:?}").into()),
        }
    }
}

impl Subject for Members {
    type Caller = One;

    async fn caller(&self, node: usize) -> Result<One> {
        Ok(One(self.node(node).await?, None))
    }

    async fn leads(&self, node: usize) -> Result<Option<bool>> {
        Ok(Some(self.node(node).await?.status()?.state == "leader"))
    }

    async fn max_id(&self) -> Result<i64> {
        self.number(MAX_ID, Consistency::Linearizable).await
    }

    async fn database_bytes(&self) -> Result<u64> {
        let pages = self.number("PRAGMA page_count", Consistency::Session).await?;
        let page_size = self.number("PRAGMA page_size", Consistency::Session).await?;
        Ok((pages * page_size) as u64)
    }

    async fn stop(&self, node: usize) -> Result<()> {
        Ok(self.node(node).await?.close().await?)
    }

    async fn start(&self, node: usize) -> Result<()> {
        let target = self.node(0).await?.status()?.commit_index;
        let started = Instant::now();
        let opened = Node::open(self.config(node)).await?;
        while opened.status()?.applied_index < target {
            if started.elapsed() > TIMEOUT {
                return Err("the node did not catch up".into());
            }
            tokio::time::sleep(POLL).await;
        }
        self.nodes.lock().await.insert(node, opened);
        Ok(())
    }

    async fn handle_command(&self, command: &serde_json::Value) -> Result<serde_json::Value> {
        let nodes: Vec<_> = self.nodes.lock().await.values().cloned().collect();
        crate::shapes::handle_command(&nodes, command).await
    }

    async fn replace(&self, node: usize) -> Result<()> {
        self.stop(node).await?;
        std::fs::remove_dir_all(self.dir.join(format!("n{node}")))?;
        self.start(node).await
    }
}

/// A caller of one node, and the transaction that it keeps open. All callers of a node share its handle.
pub struct One(Node, Option<Transaction>);

impl One {
    fn check(rows: &Rows) -> Result<()> {
        let row = rows.iter().next();
        match row.as_ref().map(|row| &row[0]) {
            Some(Value::Blob(v)) if v.len() == load::ROW_BYTES => Ok(()),
            _ => Err("a row is missing".into()),
        }
    }
}

impl Caller for One {
    async fn write(&mut self, row: Vec<u8>) -> Result<()> {
        self.0.execute(INSERT, params![row]).await?;
        Ok(())
    }

    async fn batch(&mut self, rows: Vec<Vec<u8>>) -> Result<()> {
        self.0.execute_batch(rows.into_iter().map(|row| (INSERT, params![row]))).await?;
        Ok(())
    }

    async fn read(&mut self, level: &str, id: i64) -> Result<()> {
        let consistency = Some(level.parse()?);
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let statement = Statement::new(SELECT, params![id]);
        match self.0.try_query_blocking(&statement, &options)? {
            Some(rows) => One::check(&rows),
            None => One::check(&self.0.query_with(statement, options).await?),
        }
    }

    async fn make_counters(&mut self, count: i64) -> Result<()> {
        self.0.execute(CREATE_COUNTERS, ()).await?;
        self.0.execute_batch((0..count).map(|id| (INSERT_COUNTER, params![id]))).await?;
        Ok(())
    }

    async fn add(&mut self, counter: i64) -> Result<()> {
        self.0.execute(ADD, params![counter]).await?;
        Ok(())
    }

    async fn read_and_add(&mut self, counter: i64) -> Result<()> {
        // Repeated conflicts should show as latency instead of errors.
        let options = TransactionOptions { retries: u32::MAX, ..TransactionOptions::default() };
        let add = |transaction: Transaction| async move {
            let rows = transaction.query(SELECT_COUNTER, params![counter]).await?;
            let n = rows.get(0).and_then(|row| row[0].as_i64()).unwrap_or(0);
            transaction.execute(UPDATE_COUNTER, params![n + 1, counter]).await
        };
        self.0.transaction_with(options, add).await?;
        Ok(())
    }

    async fn stay_open(&mut self, counter: i64) -> Result<()> {
        let idle_timeout = Duration::from_secs(600);
        let total_timeout = Duration::from_secs(600);
        let transaction = self.0.begin(TransactionOptions {
            idle_timeout,
            total_timeout,
            ..Default::default()
        })?;
        transaction.query(SELECT_COUNTER, params![counter]).await?;
        self.1 = Some(transaction);
        Ok(())
    }
}
