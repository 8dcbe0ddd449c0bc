//! An isolated node does not increase its term, which would depose the leader when it reconnects
//! (Ongaro's thesis, section 9.6).

use std::collections::BTreeMap;

use crate::identity::name;
use crate::kernel::{self, Process};
use crate::trace::require;

/// Elections allowed without new packets: after earlier pre-votes or a transfer, or as the only
/// voter.
const MAX_ISOLATED_ELECTIONS: u32 = 2;

/// Per machine: its process, its received packet count, and its elections since that changed.
#[derive(Default)]
pub struct Candidacies(BTreeMap<usize, ((Process, u64), u32)>);

impl Candidacies {
    pub fn see(&mut self, machine: usize, received: u64) {
        let now = (kernel::this_process(), received);
        let (then, times) = self.0.entry(machine).or_insert((now, 0));
        *times = if std::mem::replace(then, now) == now { *times + 1 } else { 1 };
        require!(
            *times <= MAX_ISOLATED_ELECTIONS,
            "{} started {times} elections without receiving a packet",
            name(machine)
        );
    }
}
