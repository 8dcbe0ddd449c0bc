//! Times single calls of the Rust API on one node, beside the same calls of rusqlite.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use load::{Arguments, Result};
use quorumlite::blocking::Connection;
use quorumlite::{Config, Node, TransactionOptions, params};

pub const HELP: &str = "\
quorumlite-benchmarks calls [options]
  --rounds N       rounds, in which the three callers take turns; the medians count (15)
  --dir DIR        where the databases are made (the system's directory for temporary files)";

const CREATE: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, name TEXT)";
const INSERT: &str = "INSERT INTO t(name) VALUES (?)";
const SELECT: &str = "SELECT id, name FROM t WHERE id = ?";
const ROWS: i64 = 2000;

#[derive(Clone, Copy)]
enum Job {
    Inserts,
    Snapshot,
    PointRead,
    SingleWrite,
}

/// Each job with its name, and how often a round repeats it.
const JOBS: [(Job, &str, i64); 4] = [
    (Job::Inserts, "2,000 inserts in one transaction", 2),
    (Job::Snapshot, "a read-only transaction of three queries", 500),
    (Job::PointRead, "a point read", ROWS),
    (Job::SingleWrite, "a single write", 100),
];

pub fn run(words: impl Iterator<Item = String>) -> Result<()> {
    let arguments = Arguments::parse(words, &["rounds", "dir"])?;
    let parent: PathBuf = arguments.get("dir", std::env::temp_dir())?;
    std::fs::create_dir_all(&parent)?;
    let dir = tempfile::tempdir_in(parent)?;
    let mut sqlite = rusqlite::Connection::open(dir.path().join("plain.db"))?;
    sqlite.execute_batch(&format!(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; {CREATE}"
    ))?;
    let blocking = Connection::open(Config::new(dir.path().join("blocking")))?;
    blocking.execute(CREATE, ())?;
    let runtime = tokio::runtime::Runtime::new()?;
    let node = runtime.block_on(Node::open(Config::new(dir.path().join("async"))))?;
    runtime.block_on(node.execute(CREATE, ()))?;

    println!("| | rusqlite, µs | blocking, × that | async, × that |\n|---|--:|--:|--:|");
    for (job, name, count) in JOBS {
        let mut times = [const { Vec::new() }; 3];
        for _ in 0..arguments.get("rounds", 15)? {
            times[0].push(time(|| (1..=count).try_for_each(|id| plain(&mut sqlite, job, id)))?);
            times[1].push(time(|| (1..=count).try_for_each(|id| on_thread(&blocking, job, id)))?);
            let task = in_task(node.clone(), job, count);
            times[2].push(time(|| Ok(runtime.block_on(runtime.spawn(task))??))?);
        }
        let [own, blocking, task] = times.map(|times| median(times) / count as f64);
        println!("| {name} | {:.1} | {:.2} | {:.2} |", own * 1e6, blocking / own, task / own);
    }
    runtime.block_on(node.close())?;
    Ok(blocking.close()?)
}

fn plain(sqlite: &mut rusqlite::Connection, job: Job, id: i64) -> Result<()> {
    let read = |sqlite: &rusqlite::Connection| {
        let row = |row: &rusqlite::Row<'_>| <(i64, String)>::try_from(row);
        sqlite.prepare_cached(SELECT)?.query_row([id], row).map(drop)
    };
    let write = |sqlite: &rusqlite::Connection| sqlite.prepare_cached(INSERT)?.execute(["ann"]);
    match job {
        Job::Inserts => {
            let tx = sqlite.transaction()?;
            (0..ROWS).try_for_each(|_| write(&tx).map(drop))?;
            tx.commit()?;
        }
        Job::Snapshot => {
            let tx = sqlite.transaction()?;
            (0..3).try_for_each(|_| read(&tx))?;
            tx.commit()?;
        }
        Job::PointRead => read(sqlite)?,
        Job::SingleWrite => _ = write(sqlite)?,
    }
    Ok(())
}

fn on_thread(db: &Connection, job: Job, id: i64) -> Result<()> {
    let read = |db: &Connection| db.query(SELECT, params![id]).map(drop);
    let write = |db: &Connection| db.execute(INSERT, params!["ann"]).map(drop);
    Ok(match job {
        Job::Inserts => db.transaction(|tx| (0..ROWS).try_for_each(|_| write(tx))),
        Job::Snapshot => db.transaction_with(read_only(), |tx| (0..3).try_for_each(|_| read(tx))),
        Job::PointRead => read(db),
        Job::SingleWrite => write(db),
    }?)
}

async fn in_task(node: Node, job: Job, count: i64) -> quorumlite::Result<()> {
    for id in 1..=count {
        match job {
            Job::Inserts => {
                let tx = node.begin(TransactionOptions::default())?;
                for _ in 0..ROWS {
                    tx.execute(INSERT, params!["ann"]).await?;
                }
                tx.commit().await?;
            }
            Job::Snapshot => {
                let tx = node.begin(read_only())?;
                for _ in 0..3 {
                    tx.query(SELECT, params![id]).await?;
                }
                tx.commit().await?;
            }
            Job::PointRead => _ = node.query(SELECT, params![id]).await?,
            Job::SingleWrite => _ = node.execute(INSERT, params!["ann"]).await?,
        }
    }
    Ok(())
}

fn read_only() -> TransactionOptions {
    TransactionOptions { read_only: true, ..TransactionOptions::default() }
}

fn time(work: impl FnOnce() -> Result<()>) -> Result<Duration> {
    let began = Instant::now();
    work().map(|()| began.elapsed())
}

/// In seconds.
fn median(mut times: Vec<Duration>) -> f64 {
    times.sort();
    times.get(times.len() / 2).map_or(f64::NAN, Duration::as_secs_f64)
}
