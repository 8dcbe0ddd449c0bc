//! The slow benchmarks: sustained writes, memory after many writes, and the largest database.

use std::time::Duration;

use load::{ROW_BYTES, Result};
use serde_json::{Value, json};

use crate::child::{memory_of, settled_disk_bytes, warm};
use crate::instance::{Instance, LONG_TIMEOUT, TIMEOUT};
use crate::run::{Run, failure};
use crate::systems::{Kind, System};

const CALLERS: usize = 64;
/// The points of the plot over time.
const SLICES: usize = 60;
/// Bytes of the database that the largest is compared with.
const SMALL: u64 = 10_000_000;

type Part = fn(&mut Run, &System) -> Result<()>;

impl Run {
    /// Runs the selected benchmarks for Quorumlite only: standalone and in three processes.
    pub fn lasting(&mut self) {
        let parts: [(&str, Part); 3] =
            [("long", Run::long), ("million", Run::million), ("size", Run::size)];
        for (name, part) in parts {
            for system in self.systems.clone() {
                let measured = system.nodes == 1 || system.apart && name != "size";
                if self.wants(name) && system.kind == Kind::Quorumlite && measured {
                    eprintln!("{name} with {}", system.name);
                    if let Err(e) = part(self, &system) {
                        let what = json!({"measure": name, "system": system.name});
                        self.results.add(0, what, failure(e));
                    }
                }
            }
        }
    }

    /// Writes for long enough to pass many checkpoints and purges of the log.
    fn long(&mut self, system: &System) -> Result<()> {
        let command = json!({
            "do": "write", "callers": CALLERS, "seconds": self.long_seconds, "slices": SLICES,
            "leads": true,
        });
        let timeout = TIMEOUT + Duration::from_secs_f64(self.long_seconds);
        for round in 0..self.rounds {
            let mut values = self.start(system, "long")?.ask(&command, timeout)?;
            values["seconds"] = json!(self.long_seconds);
            self.results.add(round, json!({"measure": "long", "system": system.name}), values);
        }
        Ok(())
    }

    /// Memory right after the last of many writes.
    fn million(&mut self, system: &System) -> Result<()> {
        let command = json!({"do": "writes", "callers": CALLERS, "count": self.writes});
        let what = json!({"measure": "million", "system": system.name, "writes": self.writes});
        for round in 0..self.rounds {
            let mut instance = self.start(system, "million")?;
            instance.ask(&command, LONG_TIMEOUT)?;
            let values = instance.ids().into_iter().map(memory_of).collect();
            self.results.add_for_each_process(round, &what, values);
        }
        Ok(())
    }

    /// Alternates between a small database and the largest. Writes grow the small one, so it is
    /// recreated each time.
    fn size(&mut self, system: &System) -> Result<()> {
        let mut largest = self.of_size(system, "largest", self.largest_bytes)?;
        for round in 0..self.rounds {
            let small = self.read_and_write(&mut self.of_size(system, "small", SMALL)?)?;
            let large = self.read_and_write(&mut largest)?;
            let mut values = json!({});
            for name in ["per_second", "cpu_us", "read_p50_us"] {
                let ratio = large[name].as_f64().zip(small[name].as_f64()).map(|(l, s)| l / s);
                values[format!("small_{name}")] = small[name].clone();
                values[format!("large_{name}")] = large[name].clone();
                values[format!("{name}_ratio")] = json!(ratio);
            }
            let what =
                json!({"measure": "size", "system": system.name, "bytes": self.largest_bytes});
            self.results.add(round, what, values);
        }
        Ok(())
    }

    fn of_size(&self, system: &System, name: &str, bytes: u64) -> Result<Instance> {
        let mut instance = self.start(system, name)?;
        let fill = json!({"do": "fill", "bytes": bytes, "row_bytes": ROW_BYTES});
        instance.ask(&fill, LONG_TIMEOUT)?;
        settled_disk_bytes(&instance.location.dir, TIMEOUT);
        Ok(instance)
    }

    fn read_and_write(&self, instance: &mut Instance) -> Result<Value> {
        warm(&instance.location.dir);
        let read = json!({"do": "read", "level": "session", "seconds": self.seconds});
        let read = instance.ask(&read, TIMEOUT)?;
        let write = json!({"do": "write", "callers": CALLERS, "seconds": self.seconds});
        let mut values = instance.ask(&write, TIMEOUT)?;
        values["read_p50_us"] = read["p50_us"].clone();
        Ok(values)
    }
}
