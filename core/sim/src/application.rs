//! The simulated application: opens a node and runs clients until it is stopped or the node fails.

use std::time::Duration;

use quorumlite::{Config, Node, Role};
use tokio::runtime::{Builder, Handle};
use tokio::time::sleep;

use crate::identity::{self, name};
use crate::invariants::{invariants, refused_reads, stays_up};
use crate::machine::Running;
use crate::plan::{Fault, MAX_DATABASE_BYTES, MAX_LOG_BYTES, Workload};
use crate::probes::{equal_state, live_query};
use crate::trace::note;
use crate::workloads::{self, pages};
use crate::world::world;
use crate::{kernel, rng};

/// How often the application polls its node's status.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How long a node that may have been removed is left without a leader.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(10);
/// The feature versions of the old and the new build.
const BUILDS: [std::ops::RangeInclusive<u32>; 2] = [1..=2, 1..=3];

pub fn main(machine: usize) {
    identity::enter(machine);
    let mut builder = if world().plan.has_workers {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    };
    let runtime = builder.worker_threads(2).enable_time().build().expect("a runtime");
    runtime.block_on(serve(machine));
    note!("exits");
    running(machine, |running| running.has_exited = true);
    std::mem::forget(runtime);
}

fn running<T>(machine: usize, look: impl FnOnce(&mut Running) -> T) -> T {
    look(world().machine(machine).running.as_mut().expect("this process"))
}

async fn serve(machine: usize) {
    let terminate = running(machine, |running| running.terminate.clone());
    let node = loop {
        invariants().see_opening();
        let opened = tokio::select! {
            opened = open(machine) => opened,
            () = terminate.notified() => return,
        };
        match opened {
            Ok(node) => break node,
            Err(error) => {
                note!("failed to open: {error}");
                stays_up::check_error(machine, &error, &[]);
            }
        }
        if world().machine(machine).has_disk_failed() {
            return;
        }
        sleep(rng::millis(50..=500)).await;
    };
    note!("is open");
    world().machine(machine).has_opened = true;
    running(machine, |running| running.open = Some((Handle::current(), node.clone())));
    tokio::spawn(equal_state::run(machine, node.clone()));
    let clients = if world().has_token(machine) {
        tokio::spawn(workloads::run_token_clients(machine, node.clone()))
    } else {
        tokio::spawn(live_query::run(machine, node.clone()));
        tokio::spawn(workloads::run_clients(machine, node.clone()))
    };
    tokio::select! {
        () = watch(machine, &node, &clients) => {}
        () = terminate.notified() => {}
    }
    note!("closes");
    let _handle = running(machine, |running| (running.open.take(), running.status.take()));
    if let Err(error) = node.close().await {
        stays_up::check_error(machine, &error, &[]);
    }
}

async fn open(machine: usize) -> quorumlite::Result<Node> {
    if world().plan.has_places {
        pages::prepare(machine)?;
    }
    Node::open(config(machine)).await
}

/// Returns when `node` must be restarted.
async fn watch(machine: usize, node: &Node, clients: &tokio::task::JoinHandle<()>) {
    let mut led = kernel::now();
    loop {
        let status = node.status().expect("it is open");
        invariants().see_status(&status);
        if !stays_up::is_usable(machine, &status) {
            if status.state == "stopped" {
                refused_reads::check_stopped(node).await;
            }
            return note!("has stopped: {}", status.not_serving.unwrap_or_default());
        }
        // A node only learns of its removal by asking. If all its known peers have moved, it needs
        // an operator.
        if status.leader_id.is_some() {
            led = kernel::now();
        } else if kernel::now() > led + LEADERLESS_TIMEOUT
            && (world().machine(machine).may_be_removed
                || (world().is_device(machine) && world().plan.faults.contains(&Fault::Move)))
        {
            return note!("is restarted, with its peers' current addresses");
        }
        running(machine, |running| {
            running.status = Some(status);
            running.is_idle = clients.is_finished();
        });
        sleep(POLL_INTERVAL).await;
    }
}

/// The node's configuration, with the machines' current addresses.
fn config(machine: usize) -> Config {
    let world = world();
    let plan = &world.plan;
    let address = |machine| world.machine(machine).address.to_string();
    let build = BUILDS[usize::from(world.machine(machine).has_new_build)].clone();
    let mut config = Config::new(running(machine, |running| running.dir.clone()))
        .node_id(name(machine))
        .socket(false)
        .start_timeout(Duration::from_secs(10))
        .pretended_feature_versions(build)
        .max_log_bytes(MAX_LOG_BYTES)
        .check_interval(Duration::from_secs(4));
    let token = world.machine(machine).token.clone();
    config = match token {
        Some(token) => config.token(token),
        None if plan.token_devices > 0 => config.secret("the secret of the simulated cluster"),
        None => config.insecure(true),
    };
    if world.is_device(machine) {
        return config.role(Role::Learner).join(rng::order(plan.machines).into_iter().map(address));
    }
    config = config.listen(address(machine));
    config = config.avoid_leadership(plan.avoids_leadership == Some(machine));
    if plan.workloads.contains(&Workload::SizeLimit) {
        config = config.max_database_bytes(MAX_DATABASE_BYTES);
    }
    if plan.has_learner && machine == plan.machines - 1 {
        config = config.role(Role::Learner);
    }
    if plan.initial_peers > 1 && machine < plan.initial_peers {
        config.peers((0..plan.initial_peers).map(address))
    } else if machine > 0 || world.is_formed() {
        config.join(world.all().filter(|other| *other != machine).map(address))
    } else {
        config
    }
}
