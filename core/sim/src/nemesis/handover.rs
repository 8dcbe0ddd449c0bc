//! A leader fails after it has passed the write lock on, with a commit that no other log has.

use std::sync::mpsc;
use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::{Consistency, ErrorKind, Node, Result, SessionOptions};
use tokio::sync::oneshot;

use super::admin::is_healthy;
use super::scenarios::other_than;
use super::{links, processes};
use crate::identity::name;
use crate::probes::liveness::{self, BOUND};
use crate::rng;
use crate::trace::{note, require};
use crate::workloads::Client;
use crate::world::world;

const TIMEOUT: Duration = Duration::from_secs(15);

/// The leader inserts the ID 1 and is killed. The next holder of the lock, which has inherited that
/// commit, inserts 1 or 2. It may not be refused for a row that is lost, and its later transactions
/// must commit. The cluster must be idle.
pub fn lose_inherited_commit() {
    let leader = world().leader();
    let plan = &world().plan;
    // On slower links, the followers would elect another leader before the lock arrives.
    let is_suitable =
        plan.machines >= 3 && plan.latency <= Duration::from_millis(20) && is_healthy();
    let Some(heir) = other_than(leader).filter(|_| is_suitable) else { return };
    liveness::retry_until(heir, BOUND, |machine, node| async move {
        Client::new(machine, node).write("CREATE TABLE IF NOT EXISTS heirs(id UNIQUE)").await.ok()
    });
    let step = (plan.latency + plan.sync + plan.apply) * 6 + Duration::from_millis(30);
    let (ready, is_ready) = mpsc::channel();
    let (commit, may_commit) = oneshot::channel();
    let before_commit = async move {
        _ = ready.send(());
        _ = may_commit.await;
    };
    let id = rng::pick(&[1, 2]);
    let mut result = None;
    scope(|threads| {
        threads.spawn(|| world().call(leader, TIMEOUT, |node| insert(node, 1, before_commit)));
        if is_ready.recv_timeout(TIMEOUT).is_err() {
            return;
        }
        let next = threads
            .spawn(move || world().call(heir, TIMEOUT * 2, move |node| insert(node, id, async {})));
        sleep(step);
        links::block_outgoing_during(leader, || {
            _ = commit.send(());
            sleep(step);
            world().count("interrupted-handovers");
            // A power cut also loses the packets that the leader has not delivered.
            processes::keep_down(&[leader], true, || {
                result = next.join().expect("it does not panic");
                note!("the insert of {id} on {} gives {result:?}", name(heir));
                let later = world().call(heir, TIMEOUT * 2, |node| insert(node, 3, async {}));
                require!(
                    matches!(later, Some(Ok(()))),
                    "{} cannot write after the handover: {later:?}",
                    name(heir)
                );
            });
        });
    });
    liveness::check();
    let Some(result) = result else { return };
    let ids = liveness::retry_until(heir, BOUND, |machine, node| async move {
        Client::new(machine, node).numbers("SELECT id FROM heirs", Consistency::Linearizable).await
    });
    let must_exist =
        result.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::Constraint);
    require!(
        !must_exist || ids.contains(&id),
        "the insert of {id} gave {result:?}, but the table has {ids:?}"
    );
}

async fn insert(node: Node, id: i64, before_commit: impl Future<Output = ()>) -> Result<()> {
    let session = node.session(SessionOptions { timeout: Some(TIMEOUT), ..Default::default() })?;
    session.execute(format!("PRAGMA busy_timeout = {}", TIMEOUT.as_millis()), ()).await?;
    session.execute("BEGIN IMMEDIATE", ()).await?;
    session.execute(format!("INSERT INTO heirs VALUES ({id})"), ()).await?;
    before_commit.await;
    session.execute("COMMIT", ()).await.map(drop)
}
