//! Recovery benchmarks: disk replacement and crash restart.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use load::Result;
use serde_json::{Value, json};

use crate::child::{Process, disk_bytes, memory_of, settled_disk_bytes};
use crate::instance::{Instance, LONG_TIMEOUT, TIMEOUT};
use crate::run::{Run, failure};
use crate::systems::{Kind, System};

/// Callers that write while a process is killed, and for how long they do.
const STORM: (usize, Duration) = (16, Duration::from_millis(500));
/// How long writes are measured while no snapshot is sent.
const SNAPSHOT_SECONDS: f64 = 3.0;

impl Run {
    /// Measures the selected recovery parts.
    pub fn recovery(&mut self) {
        if self.wants("snapshot") {
            self.snapshot();
        }
        if self.wants("restart") {
            for bytes in self.sizes.clone() {
                eprintln!("restart with {} MB", bytes / 1_000_000);
                self.restart(bytes, |s| s.kind != Kind::Plain && !s.levels.is_empty());
            }
            if self.large {
                eprintln!("restart with {} MB", self.largest_bytes / 1_000_000);
                self.restart(self.largest_bytes, |system| system.kind == Kind::Quorumlite);
            }
        }
    }

    /// Replaces a member of a large cluster by an empty one while it is written to.
    fn snapshot(&mut self) {
        let measured = |s: &&System| s.nodes > 1 && !s.apart && s.kind == Kind::Quorumlite;
        for system in self.systems.clone().iter().filter(measured) {
            eprintln!("snapshot of {} MB", self.snapshot_bytes / 1_000_000);
            if let Err(e) = self.try_snapshot(system) {
                let what = json!({"measure": "snapshot", "system": system.name});
                self.results.add(0, what, failure(e));
            }
        }
    }

    fn try_snapshot(&mut self, system: &System) -> Result<()> {
        let mut instance = self.start(system, "snapshot")?;
        let process = &mut instance.processes[0];
        process.ask(&json!({"do": "fill", "bytes": self.snapshot_bytes}), LONG_TIMEOUT)?;
        let sender = instance.location.dir.join("n0");
        for round in 0..self.rounds {
            let settled = settled_disk_bytes(&sender, TIMEOUT);
            let mut command = json!({
                "do": "write", "callers": STORM.0, "seconds": SNAPSHOT_SECONDS,
            });
            let alone = process.ask(&command, TIMEOUT)?;
            command["replace"] = json!(2);
            let before = process.ask(&json!({"do": "size"}), TIMEOUT)?;
            let (during, peak) = peak_of(&sender, || process.ask(&command, LONG_TIMEOUT));
            let mut values = during?;
            let after = process.ask(&json!({"do": "size"}), TIMEOUT)?;
            let bytes = |of: &Value| of["database_bytes"].as_f64().unwrap_or(f64::NAN);
            values["alone_p50_us"] = alone["p50_us"].clone();
            values["alone_p99_us"] = alone["p99_us"].clone();
            values["alone_per_second"] = alone["per_second"].clone();
            for share in ["p50", "p99"] {
                let of = |from: &Value| from[format!("{share}_us")].as_f64().unwrap_or(f64::NAN);
                values[format!("{share}_ratio")] = json!(of(&values) / of(&alone));
            }
            // Exclude the database's own growth.
            let growth = (bytes(&after) - bytes(&before)) / 1e6;
            values["sender_peak_mb"] = json!((peak as f64 - settled as f64) / 1e6 - growth);
            values["database_mb"] = json!(bytes(&before) / 1e6);
            let what = json!({
                "measure": "snapshot", "system": system.name, "bytes": self.snapshot_bytes,
                "callers": STORM.0,
            });
            self.results.add(round, what, values);
        }
        Ok(())
    }

    /// Fills each database once and measures its disk use. Each round then kills it during writes
    /// and restarts it.
    fn restart(&mut self, bytes: u64, measured: impl Fn(&System) -> bool) {
        let mut filled = Vec::new();
        for system in self.systems.clone().iter().filter(|s| s.nodes == 1 && measured(s)) {
            let what = json!({"measure": "disk", "system": system.name, "bytes": bytes});
            match self.filled(system, bytes) {
                Ok((instance, values)) => {
                    self.results.add(0, what, values);
                    filled.push(instance);
                }
                Err(e) => self.results.add(0, what, failure(e)),
            }
        }
        for round in 0..self.rounds {
            filled.retain_mut(|instance| {
                let name = instance.system.name;
                let what = json!({"measure": "restart", "system": name, "bytes": bytes});
                let values = self.kill_and_start(instance);
                let runs = values.is_ok();
                self.results.add(round, what, values.unwrap_or_else(failure));
                runs
            });
        }
    }

    fn filled(&self, system: &System, bytes: u64) -> Result<(Instance, Value)> {
        let mut instance = self.start(system, "restart")?;
        let took = instance.ask(&json!({"do": "fill", "bytes": bytes}), LONG_TIMEOUT)?;
        let disk = settled_disk_bytes(&instance.location.dir, TIMEOUT) as f64;
        let size = instance.ask(&json!({"do": "size"}), TIMEOUT)?;
        let database = size["database_bytes"].as_f64().unwrap_or(f64::NAN);
        let mut values = memory_of(instance.ids()[0]);
        values["fill_seconds"] = took["seconds"].clone();
        values["database_mb"] = json!(database / 1e6);
        values["disk_mb"] = json!(disk / 1e6);
        values["disk_ratio"] = json!(disk / database);
        Ok((instance, values))
    }

    fn kill_and_start(&self, instance: &mut Instance) -> Result<Value> {
        let process = &mut instance.processes[0];
        let acknowledged = Some(kill(process)?);
        let command = instance.system.command(&instance.location, &self.programs, acknowledged)?;
        *process = Process::start(command, TIMEOUT * 3)?;
        let mut values = json!({"seconds": process.started.as_secs_f64()});
        for name in ["first_answer_seconds", "first_answer_missed"] {
            if process.ready[name].is_number() {
                values[name] = process.ready[name].clone();
            }
        }
        Ok(values)
    }
}

/// The peak size of a directory in bytes while `act` runs.
fn peak_of<T>(dir: &Path, act: impl FnOnce() -> T) -> (T, u64) {
    let over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let peak = scope.spawn(|| {
            let mut peak = disk_bytes(dir);
            while !over.load(Ordering::Acquire) {
                std::thread::sleep(Duration::from_millis(20));
                peak = peak.max(disk_bytes(dir));
            }
            peak
        });
        let result = act();
        over.store(true, Ordering::Release);
        (result, peak.join().unwrap_or_default())
    })
}

/// Kills a database during writes and returns the number of acknowledged rows.
fn kill(process: &mut Process) -> Result<i64> {
    let before = process.ask(&json!({"do": "max_id"}), TIMEOUT)?;
    let before = before["max_id"].as_i64().ok_or("no number of rows")?;
    process.ask(&json!({"do": "storm", "callers": STORM.0}), TIMEOUT)?;
    std::thread::sleep(STORM.1);
    let output = process.kill();
    let acknowledged = output.iter().filter_map(|line| line["acknowledged"].as_i64()).max();
    Ok(before + acknowledged.ok_or("nothing was written")?)
}
