//! Tries to make the holder of a read lease miss an acknowledged write.
//!
//! Each attempt disturbs a holder, writes on another node, and then reads on the holder at once.
//! The holder is also slow to apply that write, so only a correct wait keeps it from reading old
//! data.

use quorumlite::ErrorCode;
use std::sync::mpsc;
use std::thread::{scope, sleep};
use std::time::Duration;

use quorumlite::{Consistency, Statement, TransactionMode, TransactionOptions};

use super::admin::{TIMEOUT, admin_call};
use super::members::any_machine;
use super::scenarios::{increment, other_than, read};
use super::{links, processes};
use crate::identity::name;
use crate::invariants::fresh_reads;
use crate::trace::note;
use crate::workloads::{self, Client, counter};
use crate::world::world;
use crate::{kernel, rng};

const LEVEL: Consistency = Consistency::Acknowledged;
/// Almost as long as a lease.
const GRANT_DELAY: Duration = Duration::from_millis(400);

pub fn disturb_holder() {
    let leader = world().leader();
    let holder = any_machine();
    let Some(writer) = other_than(holder).filter(|_| acquire(holder)) else { return };
    world().count("read-leases");
    let write = || {
        slow_down(holder);
        if rng::one_in(2) {
            _ = increment(writer);
        } else {
            increment_with_lock(writer)
        }
    };
    let write_and_read = || {
        write();
        read_repeatedly(holder);
    };
    match rng::below(9) {
        0 => write_and_read(),
        1 => repeat_with_key(holder, writer),
        2 => links::isolate_during(holder, write_and_read),
        3 | 4 => links::isolate_during(holder, || {
            if holder == leader {
                // Long enough for an election, but not for this leader to give up.
                sleep(Duration::from_millis(1200));
            } else if let Some(next) =
                world().all().find(|machine| ![leader, holder].contains(machine))
            {
                admin_call(leader, &format!("let {} lead", name(next)), move |node| async move {
                    node.transfer_leadership(&name(next), Some(TIMEOUT)).await
                });
            }
            write_and_read();
        }),
        5 => processes::keep_down(&[leader], false, write_and_read),
        6 => {
            // The last grant arrives late, and the leader hears no more from the holder.
            let set_lag = |lag| world().network.change_link(leader, holder, |link| link.lag = lag);
            set_lag(GRANT_DELAY.saturating_sub(world().plan.latency * 2));
            sleep(rng::millis(0..=1000));
            links::mute_during(holder, write_and_read);
            set_lag(Duration::ZERO);
        }
        7 => {
            processes::pause_during(holder, write);
            read_repeatedly(holder);
        }
        _ => {
            processes::sleep_during(holder, write);
            read_repeatedly(holder);
        }
    }
    world().machine(holder).next_apply_takes = None;
}

/// Reads on `machine` until it has a lease. Returns false if it gets none.
fn acquire(machine: usize) -> bool {
    (0..5).any(|_| {
        read(machine, LEVEL);
        sleep(world().plan.latency * 4 + Duration::from_millis(20));
        read_locally(machine).is_some()
    })
}

fn slow_down(machine: usize) {
    let time = rng::millis(700..=2000);
    note!("FAULT the next entry takes {time:.3?} on {}", name(machine));
    world().machine(machine).next_apply_takes = Some(time);
}

/// Checks and returns the counter, if `machine` answers without the network.
fn read_locally(machine: usize) -> Option<i64> {
    world().call(machine, TIMEOUT, move |node| async move {
        let acknowledged = counter::last_acknowledged();
        let count = counter::read_locally(&node, LEVEL)?;
        fresh_reads::check(LEVEL, acknowledged, count);
        Some(count)
    })?
}

/// Reads for long enough to meet a renewal.
fn read_repeatedly(machine: usize) {
    let end = kernel::now() + Duration::from_millis(300) + world().plan.latency * 4;
    while kernel::now() < end {
        read_locally(machine);
        sleep(Duration::from_millis(25));
    }
}

fn increment_with_lock(machine: usize) {
    world().call(machine, TIMEOUT * 2, move |node| async move {
        let client = Client::new(machine, node);
        workloads::create_schema(&client).await?;
        counter::increment_with_lock(&client, TIMEOUT, async {}).await.ok()
    });
}

/// Repeats a write with its key, while the first attempt is still waiting for the holder.
fn repeat_with_key(holder: usize, writer: usize) {
    let key = format!("lease-{}", kernel::now().as_nanos());
    let is_transaction = rng::one_in(2);
    // Returns the counter's new value. A transaction sends it to `seen` before it commits.
    let attempt = |seen: mpsc::Sender<i64>| {
        let key = Some(key.clone());
        world().call(writer, TIMEOUT * 2, move |node| async move {
            if !is_transaction {
                let increment = Statement::from(counter::INCREMENT);
                let result = Client::new(writer, node).write_with_key(increment, key).await.ok()?;
                return Some(workloads::numbers(&result.rows).pop());
            }
            let mode = Some(TransactionMode::Optimistic);
            let transaction =
                node.begin(TransactionOptions { key, mode, ..Default::default() }).ok()?;
            match transaction.execute(counter::INCREMENT, ()).await {
                Ok(result) => _ = seen.send(workloads::numbers(result.rows())[0]),
                Err(error) => {
                    return (error.code() == ErrorCode::AlreadyCommitted).then_some(None);
                }
            }
            // Only the first attempt commits, so that the key belongs to the value that it has
            // seen.
            if seen.send(0).is_ok() {
                _ = transaction.commit().await;
            }
            None
        })?
    };
    if increment(writer).is_none() {
        return;
    }
    slow_down(holder);
    let (seen, first_value) = mpsc::channel();
    scope(|threads| {
        threads.spawn(|| attempt(seen));
        sleep(rng::millis(10..=50) + (world().plan.latency + world().plan.sync) * 6);
        if let Some(written) = attempt(mpsc::channel().0)
            && let Some(written) = written.or(first_value.try_recv().ok())
            && let Some(count) = read_locally(holder)
        {
            fresh_reads::check(LEVEL, written, count);
        }
    });
}
