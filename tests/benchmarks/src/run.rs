//! [`Run`]: the rounds, part by part.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use load::{ROW_BYTES, Result};
use serde_json::{Value, json};

use crate::instance::{Instance, LONG_TIMEOUT, TIMEOUT};
use crate::results::Results;
use crate::systems::{BASELINE, Kind, Location, Programs, System};

/// Rows of the table that reads pick from.
const READ_ROWS: usize = 50_000;
/// Bytes that a follower misses: one amount within log retention and one beyond it.
const BEHIND: [u64; 2] = [20_000_000, 150_000_000];

/// What to measure.
pub struct Run {
    /// Where the databases are made.
    pub root: PathBuf,
    /// The executables of the other databases.
    pub programs: Programs,
    /// The systems compared with the baseline.
    pub systems: Vec<System>,
    /// The names of the parts.
    pub parts: BTreeSet<String>,
    /// How many rounds.
    pub rounds: usize,
    /// The window of one measurement.
    pub seconds: f64,
    /// Numbers of callers for writes.
    pub callers: Vec<usize>,
    /// Sizes of a database that is killed, in bytes.
    pub sizes: Vec<u64>,
    /// Whether to also restart Quorumlite with the largest database. The others are too slow.
    pub large: bool,
    /// Bytes of the largest database.
    pub largest_bytes: u64,
    /// The database size for the snapshot transfer, in bytes.
    pub snapshot_bytes: u64,
    /// The window of the long run.
    pub long_seconds: f64,
    /// For how long an idle process is watched.
    pub idle: Duration,
    /// The number of writes before memory is measured.
    pub writes: u64,
    /// The results so far.
    pub results: Results,
}

impl Run {
    /// Whether a part is to be measured.
    pub fn wants(&self, part: &str) -> bool {
        self.parts.contains(part)
    }

    /// Starts a system with an empty database, in a directory of this name.
    ///
    /// # Errors
    /// A process does not become ready.
    pub fn start(&self, system: &System, name: &str) -> Result<Instance> {
        Instance::start(system, Location::new(system, &self.root, name)?, &self.programs)
    }

    /// Measures the parts that are repeated in rounds.
    pub fn run_rounds(&mut self) {
        let by_load = ["writes", "batches", "reads", "transactions", "memory", "catch-up"];
        if by_load.iter().any(|part| self.wants(part)) {
            for round in 0..self.rounds {
                eprintln!("round {} of {}", round + 1, self.rounds);
                // Once before the others and once after, since the machine's speed drifts.
                self.load(round, &BASELINE);
                for system in self.systems.clone() {
                    self.load(round, &system);
                }
                self.load(round, &BASELINE);
                for measure in ["write", "batch", "read"] {
                    self.results.relate(round, measure, BASELINE.name);
                }
            }
        }
    }

    /// All parts for which a database is started once.
    fn load(&mut self, round: usize, system: &System) {
        if let Err(e) = self.try_load(round, system) {
            let what = json!({"measure": "start", "system": system.name});
            self.results.add(round, what, json!({"failed": e.to_string()}));
        }
    }

    fn try_load(&mut self, round: usize, system: &System) -> Result<()> {
        let instance = &mut self.start(system, "load")?;
        let ours = system.kind == Kind::Quorumlite;
        let has_followers = ours && system.nodes > 1;
        if self.wants("memory") && !system.levels.is_empty() {
            // Plain SQLite has no threads that could do anything.
            let window = if system.kind == Kind::Plain { self.idle / 20 } else { self.idle };
            let what = json!({"measure": "memory", "system": system.name});
            self.results.add_for_each_process(round, &what, instance.idle(window));
        }
        // Plain connections belong to one thread.
        let possible = |callers: &usize| system.kind != Kind::Plain || *callers == 1;
        if self.wants("reads") && !system.levels.is_empty() {
            let fill = json!({
                "do": "fill", "bytes": READ_ROWS * ROW_BYTES, "row_bytes": ROW_BYTES,
            });
            instance.ask(&fill, LONG_TIMEOUT)?;
            for callers in [1, 16].into_iter().filter(possible) {
                for level in system.levels {
                    let what = json!({"measure": "read", "level": level, "callers": callers});
                    self.at_node(round, what, instance, 0);
                }
                if has_followers {
                    let what =
                        json!({"measure": "read", "level": "linearizable", "callers": callers});
                    self.at_node(round, what, instance, 1);
                }
            }
        }
        if self.wants("writes") {
            for callers in self.callers.clone().into_iter().filter(possible) {
                self.at_node(round, json!({"measure": "write", "callers": callers}), instance, 0);
            }
            if has_followers {
                self.at_node(round, json!({"measure": "write", "callers": 64}), instance, 1);
            }
        }
        if self.wants("batches") && !system.levels.is_empty() {
            for rows in [10, 100, 1000] {
                self.at_node(round, json!({"measure": "batch", "rows": rows}), instance, 0);
            }
        }
        // These two need several nodes in one process.
        if self.wants("transactions") && ours && !system.apart {
            self.transactions(round, system, instance);
        }
        // hiqlite takes ten seconds to stop, so measure it only once.
        let stops = ours && !system.apart || system.kind == Kind::Hiqlite && round == 0;
        if self.wants("catch-up") && system.nodes > 1 && stops {
            for bytes in BEHIND {
                let what = json!({"measure": "catch-up", "system": system.name, "bytes": bytes});
                let values = catch_up(instance, bytes);
                let failed = values.is_err();
                self.results.add(round, what, values.unwrap_or_else(failure));
                if failed {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Runs `what` on the first node, which must be the leader, or on a follower.
    fn at_node(&mut self, round: usize, mut what: Value, instance: &mut Instance, node: usize) {
        let mut command = what.clone();
        command["do"] = what["measure"].clone();
        command["node"] = json!(node);
        command["leads"] = json!(node == 0);
        what["system"] = json!(instance.system.name);
        if node > 0 {
            what["through"] = "follower".into();
        }
        self.timed(round, what, command, instance);
    }

    /// Measures increments of shared and per-caller counters on all nodes: with one statement, with
    /// read-modify-write transactions, and while idle transactions are open.
    fn transactions(&mut self, round: usize, of: &System, instance: &mut Instance) {
        for (callers, own, idle) in [(1, true, 0), (1, true, 16), (64, true, 0), (64, false, 0)] {
            for transaction in [false, true] {
                if transaction && idle > 0 {
                    continue;
                }
                let measure = if transaction { "transaction" } else { "add" };
                let counters = if own { "own" } else { "one" };
                let what = json!({
                    "measure": measure, "system": of.name, "callers": callers, "counters": counters,
                    "idle": idle,
                });
                let command = json!({
                    "do": "count", "callers": callers, "own": own, "transaction": transaction,
                    "idle": idle, "nodes": of.nodes,
                });
                self.timed(round, what, command, instance);
            }
        }
    }

    /// One measurement of the usual length; a failure is a result, too.
    pub fn timed(&mut self, round: usize, what: Value, mut command: Value, at: &mut Instance) {
        // Reads vary less than what waits for the disk.
        let share = if what["measure"] == "read" { 0.4 } else { 1.0 };
        command["seconds"] = json!(self.seconds * share);
        let values = at.ask(&command, TIMEOUT).unwrap_or_else(failure);
        self.results.add(round, what, values);
    }
}

/// A failure is a result, too.
pub fn failure(e: load::Error) -> Value {
    json!({"failed": e.to_string()})
}

/// Measures how long a restarted follower takes to catch up.
fn catch_up(process: &mut Instance, bytes: u64) -> Result<Value> {
    let begin = Instant::now();
    process.ask(&json!({"do": "stop", "node": 2}), TIMEOUT)?;
    process.ask(&json!({"do": "fill", "bytes": bytes}), LONG_TIMEOUT)?;
    let caught_up = process.ask(&json!({"do": "start", "node": 2}), TIMEOUT * 3)?;
    let seconds = caught_up["seconds"].as_f64().unwrap_or(f64::NAN);
    Ok(json!({
        "seconds": seconds, "mb_per_second": bytes as f64 / 1e6 / seconds,
        "whole_seconds": begin.elapsed().as_secs_f64(),
    }))
}
