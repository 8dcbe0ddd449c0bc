//! [`Instance`]: a system that runs, in one process or in one for each node.

use std::time::Duration;

use load::{Meter, Result, Usage};
use serde_json::{Value, json};

use crate::child::{Process, memory_of};
use crate::systems::{Place, Programs, System};

/// How long a command may take beyond the time that it was given.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// How long filling may take.
pub const LONG_PATIENCE: Duration = Duration::from_secs(3600);

/// A running system and its directory, which goes with it.
pub struct Instance {
    /// What it is.
    pub system: System,
    /// Where it lives.
    pub place: Place,
    /// One for all nodes, or one for each.
    pub processes: Vec<Process>,
}

impl Instance {
    /// Starts it with an empty database.
    ///
    /// # Errors
    /// Where a process does not get ready.
    pub fn start(system: &System, place: Place, programs: &Programs) -> Result<Instance> {
        let mut instance = Instance { system: system.clone(), place, processes: Vec::new() };
        for number in 0..if system.apart { system.nodes } else { 1 } {
            let mut command = system.command(&instance.place, programs, None)?;
            if system.apart {
                command.args(["--only", &number.to_string()]);
            }
            instance.processes.push(Process::start(command, PATIENCE * 3)?);
        }
        Ok(instance)
    }

    /// Gives a command to the process that has the command's `node`. Where the answer says what an
    /// operation took, the share of the other processes is added.
    ///
    /// # Errors
    /// What the database reports, or that it ended or took too long.
    pub fn ask(&mut self, command: &Value, patience: Duration) -> Result<Value> {
        let node = command["node"].as_u64().unwrap_or(0) as usize;
        let asked = if self.system.apart { node } else { 0 };
        let before = self.usage_beside(asked)?;
        let process = self.processes.get_mut(asked).ok_or("there is no such node")?;
        let mut reply = process.ask(command, patience)?;
        if let Some(counted) = reply["counted"].as_f64() {
            for (now, before) in self.usage_beside(asked)?.into_iter().zip(&before) {
                let shares = now.since(before).each(counted);
                for (name, share) in shares.as_object().into_iter().flatten() {
                    let sum = reply[name].as_f64().zip(share.as_f64()).map(|(a, b)| a + b);
                    reply[name] = json!(sum);
                }
            }
        }
        Ok(reply)
    }

    fn usage_beside(&mut self, asked: usize) -> Result<Vec<Usage>> {
        let others = self.processes.iter_mut().enumerate().filter(|(n, _)| *n != asked);
        others
            .map(|(_, other)| Ok(Usage::from_json(&other.ask(&json!({"do": "usage"}), PATIENCE)?)))
            .collect()
    }

    /// The ids of the processes that hold its nodes, in their order.
    pub fn ids(&self) -> Vec<u32> {
        self.processes.iter().flat_map(Process::holders).collect()
    }

    /// Leaves it alone, and says of each of [`Instance::ids`] its memory and what it does in a second.
    pub fn idle(&self, window: Duration) -> Vec<Value> {
        // What a start leaves to be done is not idleness.
        std::thread::sleep(window / 2);
        let meters: Vec<_> = self.ids().into_iter().map(|id| (id, Meter::start(&[id]))).collect();
        std::thread::sleep(window);
        let of = |(id, meter): &(u32, Meter)| {
            let mut values = memory_of(*id);
            values["wakeups_per_second"] =
                meter.read().each(window.as_secs_f64())["wakeups"].take();
            values
        };
        meters.iter().map(of).collect()
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.processes.clear();
        let _ = std::fs::remove_dir_all(&self.place.dir);
    }
}
