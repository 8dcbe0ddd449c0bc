//! Clients take a named lock and write under its guard, or take the lock of `quorumlite run` and
//! write with its fence. Meanwhile the lock may expire, or be released for them as for a process
//! that is gone.

use std::sync::Arc;
use std::time::Duration;

use quorumlite::tool::fences::{ACTIVE_LOCK, fence};
use quorumlite::{Consistency, ErrorKind, Lock, LockOptions, Result, TransactionOptions};
use quorumlite_cluster::{Caller, Write, log_index};
use quorumlite_pages::MAIN;
use quorumlite_system::leases::Claim;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::client::{self, Client};
use super::{histories, process};
use crate::rng;
use crate::world::world;

pub const SCHEMA: &[&str] = &["CREATE TABLE IF NOT EXISTS guarded(lock, token)"];

const NAMES: [&str; 2] = ["job", ACTIVE_LOCK];

pub async fn step(client: &Client) -> Option<()> {
    let client = &client.expecting(&[ErrorKind::Forbidden]);
    let number = rng::below(NAMES.len());
    let ttl = rng::millis(rng::pick(&[100..=500, 2000..=2000]));
    let options = LockOptions { ttl: Some(ttl), timeout: Some(client::timeout()) };
    let lock = client.call(NAMES[number], client.node.lock(NAMES[number], options)).await.ok()?;
    histories().tenures[number].begin(lock.token());
    let commits = Notify::new();
    let writes = async {
        for _ in 0..rng::within(1..=3) {
            let what = format!("write with token {}", lock.token());
            let index = client.call(what, write(client, number, &lock, &commits)).await.ok()?;
            histories().tenures[number].see_write(lock.token(), index);
            world().count("guarded-writes");
        }
        Some(())
    };
    let revocation = async {
        rng::one_in(2).then_some(())?;
        _ = timeout(commit_time() * rng::pick(&[1, 3, 30]), commits.notified()).await;
        let index = client.call("revoke the lock", revoke(client, &lock)).await.ok()?;
        histories().tenures[number].see_end(lock.token(), index);
        Some(())
    };
    tokio::join!(writes, revocation);
    client.call("release the lock", lock.release()).await.ok()
}

/// A random time of up to that of a commit.
fn commit_time() -> Duration {
    let plan = &world().plan;
    rng::up_to(plan.latency * 2 + plan.sync + plan.apply)
}

/// Returns the log index. A transaction signals `commits` shortly before it does so.
async fn write(client: &Client, number: usize, lock: &Lock, commits: &Notify) -> Result<u64> {
    let sql = format!("INSERT INTO guarded VALUES ({number}, {})", lock.token());
    let fence = (lock.name() == ACTIVE_LOCK).then(|| fence(lock));
    match (fence, rng::one_in(3)) {
        (None, true) => Ok(client.node.execute_batch([lock.guard(), sql]).await?[0].index),
        (None, false) => {
            let options =
                TransactionOptions { mode: Some(client::mode()), ..client::transaction() };
            let transaction = client.node.begin(options)?;
            transaction.execute_batch([lock.guard(), sql]).await?;
            commits.notify_one();
            sleep(commit_time()).await;
            transaction.commit().await
        }
        (_, true) => process::commit(client, sql, None, fence).await,
        (_, false) => {
            let statements: Arc<[_]> = [sql.into()].into();
            let write = Write { caller: Caller { id: None, fence }, ..statements.into() };
            let writes = process::core(client)?.writes.clone();
            Ok(writes.execute(MAIN, write, process::deadline()).await?[0].index)
        }
    }
}

/// Releases `lock` without its holder's knowledge. Returns the log index.
async fn revoke(client: &Client, lock: &Lock) -> Result<u64> {
    let claim = Claim { name: lock.name().to_owned(), holder: fence(lock), ..Claim::default() };
    let writes = process::core(client)?.writes.clone();
    let result = writes.command(claim.release(), Caller::default(), process::deadline()).await;
    let index = log_index(&result);
    result.map(|_| index)
}

pub async fn verify(client: &Client) -> Option<()> {
    for number in 0..NAMES.len() {
        let sql = format!("SELECT token FROM guarded WHERE lock = {number} ORDER BY rowid");
        let tokens = client.numbers(&sql, Consistency::Linearizable).await?;
        histories().tenures[number].check(&tokens);
    }
    Some(())
}
