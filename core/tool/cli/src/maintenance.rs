//! Scheduled `VACUUM` and `PRAGMA optimize` for `quorumlite serve`.
//!
//! A job is due at each multiple of its interval since 1970, so the nodes agree on the times without
//! storing anything, and a restart does not postpone it. The first node that gets the job's named
//! lock runs it. It keeps the lock until the **window** in which the job may begin has closed, so a
//! node whose clock is a little behind does not run it again.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use futures_util::future::join_all;
use quorumlite::{Database, ErrorCode, LockOptions, Node, Result, WriteOptions};

use crate::duration::seconds;
use crate::failure::print_warning;

/// The longest window. It is at most half of the interval.
const MAX_WINDOW: Duration = Duration::from_secs(60);
/// The clock is read at least this often, because it may be set.
const MAX_SLEEP: Duration = Duration::from_secs(10);
/// The timeout of one statement. The node's own is too short for a large database.
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Args)]
#[command(next_help_heading = "Maintenance")]
pub struct Schedule {
    /// Run VACUUM on all databases this often, once for the cluster. Other writes wait meanwhile.
    /// 86400 is each midnight UTC.
    #[arg(long, value_name = "SECONDS", value_parser = interval)]
    vacuum_interval: Option<Duration>,
    /// Run PRAGMA optimize in the same way, which updates the statistics of the query planner.
    #[arg(long, value_name = "SECONDS", value_parser = interval)]
    optimize_interval: Option<Duration>,
}

/// A job that this node has run.
pub struct Report {
    /// `vacuum` or `optimize`.
    pub job: &'static str,
    /// When it was due, since 1970.
    pub due: Duration,
    /// The number of databases for which it succeeded.
    pub databases: usize,
    pub duration: Duration,
}

struct Job {
    name: &'static str,
    sql: &'static str,
    interval: Duration,
    json: bool,
}

impl Schedule {
    /// Runs the jobs whenever they are due, and never returns. Failures are printed as warnings.
    pub async fn run(&self, node: &Node, json: bool, on_report: impl Fn(Report)) {
        let jobs = [
            ("vacuum", "VACUUM", self.vacuum_interval),
            // The mask includes the tables that this connection has not queried
            // (<https://www.sqlite.org/pragma.html#pragma_optimize>).
            ("optimize", "PRAGMA optimize = 0x10012", self.optimize_interval),
        ];
        let jobs = jobs
            .into_iter()
            .filter_map(|(name, sql, interval)| Some(Job { name, sql, interval: interval?, json }));
        join_all(jobs.map(|job| job.repeat(node, &on_report))).await;
        std::future::pending().await
    }
}

impl Job {
    async fn repeat(self, node: &Node, on_report: &impl Fn(Report)) {
        let mut due = Duration::ZERO;
        loop {
            due = next_multiple(now().max(due), self.interval);
            sleep_until(due).await;
            if let Err(error) = self.run_unless_taken(node, due, on_report).await {
                let warning = format!("the scheduled {} was skipped: {error}", self.name);
                print_warning(&warning, self.json);
            }
        }
    }

    async fn run_unless_taken(
        &self,
        node: &Node,
        due: Duration,
        on_report: &impl Fn(Report),
    ) -> Result<()> {
        let window_end = due + MAX_WINDOW.min(self.interval / 2);
        let name = format!("quorumlite.{}", self.name);
        let Some(lock) = node.try_lock(&name, LockOptions::default()).await? else { return Ok(()) };
        // Another node may have run the job, and released the lock already.
        if now() < window_end {
            let began = Instant::now();
            let databases = self.run_on_all(node).await?;
            on_report(Report { job: self.name, due, databases, duration: began.elapsed() });
            sleep_until(window_end).await;
        } else {
            let warning = format!("this node was too late for the scheduled {}", self.name);
            print_warning(&warning, self.json);
        }
        // A long write can make the lock expire, which no longer matters.
        _ = lock.release().await;
        Ok(())
    }

    /// Returns the number of databases for which the job has succeeded.
    async fn run_on_all(&self, node: &Node) -> Result<usize> {
        let mut count = 0;
        for name in node.databases().await? {
            match self.run_on(&node.sibling(&name)).await {
                Ok(has_run) => count += usize::from(has_run),
                // It was dropped meanwhile.
                Err(error) if error.code() == ErrorCode::ConfigDatabaseUnknown => {}
                Err(error) => {
                    let warning =
                        format!("the scheduled {} of {name:?} failed: {error}", self.name);
                    print_warning(&warning, self.json);
                }
            }
        }
        Ok(count)
    }

    /// Leaves an empty database alone, because its application may have yet to choose a page size.
    async fn run_on(&self, database: &Database) -> Result<bool> {
        if database
            .query("SELECT 1 FROM pragma_page_count WHERE page_count > 1", ())
            .await?
            .is_empty()
        {
            return Ok(false);
        }
        let options = WriteOptions { timeout: Some(TIMEOUT), key: None };
        database.execute_with(self.sql.into(), options).await?;
        Ok(true)
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = seconds(text)?;
    if interval.subsec_nanos() != 0 || !(1..=u64::from(u32::MAX)).contains(&interval.as_secs()) {
        return Err("expected a whole number of seconds, such as 86400".to_owned());
    }
    Ok(interval)
}

/// The first multiple of `interval` that is later than `time`.
fn next_multiple(time: Duration, interval: Duration) -> Duration {
    Duration::from_secs((time.as_secs() / interval.as_secs() + 1) * interval.as_secs())
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

async fn sleep_until(time: Duration) {
    while let Some(left) = time.checked_sub(now()).filter(|left| !left.is_zero()) {
        tokio::time::sleep(left.min(MAX_SLEEP)).await;
    }
}
