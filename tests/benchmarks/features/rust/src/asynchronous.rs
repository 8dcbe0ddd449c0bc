//! Quorumlite through its asynchronous API, from tasks of Tokio.

use std::path::Path;

use quorumlite::{Config, Node, TransactionOptions, WriteOptions, params};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::workload::{Feature, READERS, Result, Run, Side, sum_items, sum_rows};

pub struct Asynchronous {
    node: Node,
    runtime: Runtime,
}

impl Asynchronous {
    pub fn open(dir: &Path) -> Result<Asynchronous> {
        let runtime = Runtime::new()?;
        Ok(Asynchronous { node: runtime.block_on(Node::open(Config::new(dir)))?, runtime })
    }
}

impl Side for Asynchronous {
    fn run(&mut self, feature: Feature, run: Run) -> Result<i64> {
        self.runtime.block_on(async {
            let mut tasks = JoinSet::new();
            if let Feature::ConcurrentReads = feature {
                for reader in 0..READERS {
                    tasks.spawn(read_keys(self.node.clone(), run, reader));
                }
            } else {
                tasks.spawn(repeat(self.node.clone(), feature, run));
            }
            tasks.join_all().await.into_iter().sum()
        })
    }

    fn close(&self) -> Result<()> {
        Ok(self.runtime.block_on(self.node.close())?)
    }
}

async fn read_keys(node: Node, run: Run, reader: i64) -> Result<i64> {
    let mut check = 0;
    for key in run.keys_of(reader) {
        check += sum_rows(&node.query(&run.workload.sql.point_read, params![key]).await?);
    }
    Ok(check)
}

async fn repeat(node: Node, feature: Feature, run: Run) -> Result<i64> {
    let mut check = 0;
    for i in 0..run.count {
        check += once(&node, feature, run, i).await?;
    }
    Ok(check)
}

async fn once(node: &Node, feature: Feature, run: Run, i: i64) -> quorumlite::Result<i64> {
    let workload = run.workload;
    let sql = &workload.sql;
    let values = |n| params![run.key(n), workload.body.as_str()];
    let mut check = 0;
    match feature {
        Feature::PointRead | Feature::ConcurrentReads => {
            check = sum_rows(&node.query(&sql.point_read, params![run.key(i)]).await?);
        }
        Feature::FirstRow => {
            let row = node.query_one::<(i64, String)>(&sql.first_row, params![run.key(i)]);
            check = row.await?.map_or(0, |row| row.0);
        }
        Feature::Join => check = sum_rows(&node.query(&sql.join, params![run.author(i)]).await?),
        Feature::Scan => check = sum_rows(&node.query(&sql.scan, ()).await?),
        Feature::Rows => check = sum_rows(&node.query(&sql.rows, ()).await?),
        Feature::Objects => check = sum_items(&node.query(&sql.rows, ()).await?.deserialize()?),
        Feature::Stream => {
            let stream = node.query_stream(sql.stream.as_str().into(), Default::default()).await?;
            while let Some(rows) = stream.next_batch().await? {
                check += sum_rows(&rows);
            }
        }
        Feature::TextSearch => {
            check = sum_rows(&node.query(&sql.text_search, params![run.word(i)]).await?);
        }
        Feature::ReadTransaction => {
            let tx = node.begin(TransactionOptions { read_only: true, ..Default::default() })?;
            for n in 0..3 {
                check += sum_rows(&tx.query(&sql.point_read, params![run.key(3 * i + n)]).await?);
            }
            tx.commit().await?;
        }
        Feature::Write => check = node.execute(&sql.insert, values(i)).await?.rows_affected as i64,
        Feature::Transaction => {
            let tx = node.begin(TransactionOptions::default())?;
            check = sum_rows(&tx.query(&sql.point_read, params![run.key(i)]).await?);
            check += tx.execute(&sql.insert, values(i)).await?.rows_affected() as i64;
            tx.commit().await?;
        }
        Feature::Inserts => {
            let tx = node.begin(TransactionOptions::default())?;
            for n in 0..workload.inserts() {
                check += tx.execute(&sql.insert, values(n)).await?.rows_affected() as i64;
            }
            tx.commit().await?;
        }
        Feature::ExecuteMany => {
            let rows = (0..workload.many()).map(values).collect();
            check = node.execute_many(&sql.insert, rows).await?.rows_affected as i64;
        }
        Feature::Script => {
            let script = node.execute_script(&workload.script, WriteOptions::default());
            check = script.await?.rows_affected as i64;
        }
    }
    Ok(check)
}
