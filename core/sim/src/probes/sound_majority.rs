//! A sound majority keeps committing while one member is slow, although that member's application
//! writes too. Its status names the member at fault (`docs/guides/operations.md`).

use std::thread::{scope, sleep};
use std::time::Duration;

use super::liveness::BOUND;
use crate::identity::name;
use crate::kernel;
use crate::trace::{note, require};
use crate::workloads::{Client, counter};
use crate::world::world;

/// How long commits are counted during a fault. It covers a poll of the members after the fault
/// has become visible.
pub const FAULT_TIME: Duration = Duration::from_secs(9);
const BASELINE_TIME: Duration = Duration::from_secs(3);
const MIN_SHARE: f64 = 0.8;
/// The pause between two transactions of a node, which bounds the CPU time of the check.
const THINK_TIME: Duration = Duration::from_millis(100);

/// The commits per second of all members except `sick`, while all members write.
pub struct Rate {
    sick: usize,
    per_second: f64,
}

impl Rate {
    pub fn measure(sick: usize) -> Rate {
        Rate::during(sick, BASELINE_TIME)
    }

    fn during(sick: usize, time: Duration) -> Rate {
        let sound: Vec<_> = world().all().filter(|machine| *machine != sick).collect();
        let commits = scope(|threads| {
            threads.spawn(|| count_commits(&[sick], time));
            count_commits(&sound, time)
        });
        Rate { sick, per_second: commits as f64 / time.as_secs_f64() }
    }

    /// Checks the rate from the end of `grace`. Calls `at_end` just before the measurement ends.
    pub fn check_kept(&self, grace: Duration, at_end: impl FnOnce() + Send) {
        let now = scope(|threads| {
            threads.spawn(|| count_commits(&world().all().collect::<Vec<_>>(), grace));
            sleep(grace);
            threads.spawn(|| {
                sleep(FAULT_TIME - THINK_TIME);
                at_end();
            });
            Rate::during(self.sick, FAULT_TIME).per_second
        });
        let rates = format!("{now:.1} commits a second, after {:.1}", self.per_second);
        note!("the sound members make {rates}");
        require!(now >= MIN_SHARE * self.per_second, "beside {}: {rates}", name(self.sick));
    }
}

/// Runs one transaction after another on each of `machines`, and counts those that end in `time`.
pub fn count_commits(machines: &[usize], time: Duration) -> usize {
    let end = kernel::now() + time;
    let count = |machine| {
        let writer = move |node| async move {
            let client = Client::new(machine, node);
            let mut commits = 0;
            while kernel::now() < end {
                let result = counter::increment_with_lock(&client, FAULT_TIME, async {}).await;
                commits += usize::from(result.is_ok() && kernel::now() <= end);
                tokio::time::sleep(THINK_TIME).await;
            }
            commits
        };
        world().call(machine, time + BOUND, writer).unwrap_or(0)
    };
    scope(|threads| {
        let writers: Vec<_> = machines.iter().map(|m| threads.spawn(move || count(*m))).collect();
        writers.into_iter().map(|writer| writer.join().expect("no panic")).sum()
    })
}

/// Checks that each other member reports a problem of `sick`, and of no other member.
pub fn check_named(sick: usize) {
    for status in world().all().filter(|m| *m != sick).filter_map(|m| world().status(m)) {
        let named = status.members.iter().filter(|member| member.problem.is_some());
        let named: Vec<_> = named.map(|member| member.node_id.clone()).collect();
        require!(named == [name(sick)], "{} names {named:?}, not {}", status.node_id, name(sick));
    }
}
