//! Administrative calls, and the health check that precedes a loss of data.

use std::time::Duration;

use quorumlite::{Node, Role};

use crate::identity::name;
use crate::trace::note;
use crate::world::world;

/// How long an operator waits for an answer.
pub const TIMEOUT: Duration = Duration::from_secs(3);

/// Makes an administrative call on `machine`. The call is allowed to fail.
pub fn admin_call<F: Future<Output = quorumlite::Result<()>> + Send + 'static>(
    machine: usize,
    what: &str,
    call: impl FnOnce(Node) -> F + Send + 'static,
) {
    note!("FAULT {} is asked to {what}", name(machine));
    match world().call(machine, TIMEOUT * 2, call) {
        Some(Ok(())) => {
            note!("{} was able to {what}", name(machine));
            world().count("changes-of-members");
        }
        Some(Err(error)) => note!("{} cannot {what}: {}", name(machine), error.code()),
        None => note!("{} does not respond", name(machine)),
    }
}

/// Whether all nodes are open and see three voters, so that one may lose its data.
pub fn is_healthy() -> bool {
    world().all().all(|machine| {
        world().status(machine).is_some_and(|status| {
            let voters = status.members.iter().filter(|member| member.role == Role::Voter).count();
            status.members.len() == world().plan.machines && voters >= 3
        })
    })
}
