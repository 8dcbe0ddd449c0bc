//! Node names, and the machine that the calling thread runs on.

use std::cell::Cell;
use std::sync::Mutex;

use crate::kernel::{self, Process};
use crate::lock::Locked;

/// The machine of every process, past or present.
static PROCESSES: Mutex<Vec<(Process, usize)>> = Mutex::new(Vec::new());

/// Registers the calling process on `machine`. Each process calls this first.
pub fn enter(machine: usize) {
    PROCESSES.locked().push((kernel::this_process(), machine));
}

/// The id of the node on `machine`.
pub fn name(machine: usize) -> String {
    format!("n{}", machine + 1)
}

/// The name of the calling thread's machine; empty for the simulator.
pub fn current_node() -> String {
    this_machine().map(name).unwrap_or_default()
}

/// `None` for the simulator.
pub fn this_machine() -> Option<usize> {
    thread_local!(static KNOWN: Cell<Option<Option<usize>>> = const { Cell::new(None) });
    if KNOWN.get().is_none() {
        let processes = PROCESSES.locked();
        let mine = processes.iter().find(|(process, _)| *process == kernel::this_process());
        KNOWN.set(Some(mine.map(|(_, machine)| *machine)));
    }
    KNOWN.get().flatten()
}

pub fn caller() -> usize {
    this_machine().expect("a thread of a node")
}
