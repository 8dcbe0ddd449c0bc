//! [`Instance`]: a system that runs, in one process or in one for each node.

use std::time::Duration;

use load::{Meter, Result, Usage};
use serde_json::{Value, json};

use crate::child::{Process, memory_of};
use crate::systems::{Location, Programs, System};

/// The time allowed for a command beyond its measurement window.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// How long filling may take.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(3600);

/// A running system. Dropping it removes its directory.
pub struct Instance {
    /// Its configuration.
    pub system: System,
    /// Its directory and ports.
    pub location: Location,
    /// One for all nodes, or one for each.
    pub processes: Vec<Process>,
}

impl Instance {
    /// Starts it with an empty database.
    ///
    /// # Errors
    /// A process does not become ready.
    pub fn start(system: &System, location: Location, programs: &Programs) -> Result<Instance> {
        let mut instance = Instance { system: system.clone(), location, processes: Vec::new() };
        for number in 0..if system.apart { system.nodes } else { 1 } {
            let mut command = system.command(&instance.location, programs, None)?;
            if system.apart {
                command.args(["--only", &number.to_string()]);
            }
            instance.processes.push(Process::start(command, TIMEOUT * 3)?);
        }
        Ok(instance)
    }

    /// Sends a command to the process that hosts its `node`. Adds the other processes' resource use
    /// to any usage in the response.
    ///
    /// # Errors
    /// The database reports an error, exits or times out.
    pub fn ask(&mut self, command: &Value, timeout: Duration) -> Result<Value> {
        let node = command["node"].as_u64().unwrap_or(0) as usize;
        let asked = if self.system.apart { node } else { 0 };
        let before = self.usage_beside(asked)?;
        let process = self.processes.get_mut(asked).ok_or("there is no such node")?;
        let mut reply = process.ask(command, timeout)?;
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
            .map(|(_, other)| Ok(Usage::from_json(&other.ask(&json!({"do": "usage"}), TIMEOUT)?)))
            .collect()
    }

    /// The ids of the processes that hold its nodes, in their order.
    pub fn ids(&self) -> Vec<u32> {
        self.processes.iter().flat_map(Process::holders).collect()
    }

    /// Measures the idle memory and per-second usage of each of [`Instance::ids`].
    pub fn idle(&self, window: Duration) -> Vec<Value> {
        // Let startup work finish first.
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
        let _ = std::fs::remove_dir_all(&self.location.dir);
    }
}
