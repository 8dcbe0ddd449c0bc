//! Scaling benchmarks. Varies one parameter at a time, with a new database for each point.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use load::{Arguments, Result};
use serde_json::{Value, json};

use crate::child::{memory_of, settled_disk_bytes, warm};
use crate::instance::{Instance, LONG_TIMEOUT, TIMEOUT};
use crate::machine;
use crate::results::{self, Results};
use crate::run::failure;
use crate::systems::{Location, Programs, System};

/// What `growth --help` prints.
pub const HELP: &str = "\
quorumlite-benchmarks growth [options]
  Each of these is an axis. Without any, all are measured; otherwise those that are named, at the
  points of the list, or at the usual ones.
  --ordered [LIST]    MB of a table with two indexes whose keys come in order (10,100,1000,5000)
  --random [LIST]     the same with keys at random, which takes long to fill
  --callers [LIST]    callers that write (1,4,16,64,256,1024,4096)
  --rows [LIST]       rows of one statement (1,10,100,1000,10000)
  --batch [LIST]      statements of one batch (the same)
  --values [LIST]     bytes of a value (100,1000, ... 10000000)
  --voters [LIST]     voters, each in a process (1,3,5,7)
  --learners [LIST]   learners beside three voters (0,1,2,4,8)
  --nodes [LIST]      standalone nodes in one process (1,3,10,30,100)
  --open [LIST]       transactions that are open and idle (0,1,10,100,1000)

  --points N          only the first N points of each axis
  --rounds N, --seconds S, --dir DIR   as without `growth`
  --json FILE         where the results go (growth.json)";

const SIZES: &[u64] = &[10, 100, 1000, 5000];
const ROWS: &[u64] = &[1, 10, 100, 1000, 10_000];
const AXES: [(&str, &[u64]); 10] = [
    ("ordered", SIZES),
    ("random", SIZES),
    ("callers", &[1, 4, 16, 64, 256, 1024, 4096]),
    ("rows", ROWS),
    ("batch", ROWS),
    ("values", &[100, 1000, 10_000, 100_000, 1_000_000, 10_000_000]),
    ("voters", &[1, 3, 5, 7]),
    ("learners", &[0, 1, 2, 4, 8]),
    ("nodes", &[1, 3, 10, 30, 100]),
    ("open", &[0, 1, 10, 100, 1000]),
];
const CALLERS: u64 = 64;
/// Databases of at least this many MB are reused across rounds, which barely grow them.
const KEPT_FROM: u64 = 1000;

struct Growth {
    root: PathBuf,
    seconds: f64,
}

/// Measures the axes that the command line names.
///
/// # Errors
/// An option is invalid, or the results cannot be written.
pub fn run(words: impl Iterator<Item = String>) -> Result<()> {
    let mut known = vec!["points", "rounds", "seconds", "dir", "json"];
    known.extend(AXES.map(|(name, _)| name));
    let arguments = Arguments::parse(words, &known)?;
    let parent = arguments.get("dir", std::env::temp_dir())?;
    std::fs::create_dir_all(&parent)?;
    let root = tempfile::tempdir_in(&parent)?;
    let seconds = arguments.get("seconds", 2.0_f64)?.clamp(0.05, 600.0);
    let rounds = arguments.get("rounds", 3_usize)?.max(1);
    let growth = Growth { root: root.path().to_owned(), seconds };
    let machine = machine::describe(root.path())?;
    let file = arguments.get("json", String::from("growth.json"))?;
    let all = !AXES.iter().any(|(name, _)| arguments.has(name));
    let mut results = Results::default();
    let begin = Instant::now();
    for (axis, usual) in AXES.into_iter().filter(|(name, _)| all || arguments.has(name)) {
        let given: Vec<u64> = arguments.list(axis)?;
        let points = if given.is_empty() { usual } else { &given };
        let points = points.iter().take(arguments.get("points", usize::MAX)?);
        let mut points: Vec<_> = points.map(|at| (*at, None)).collect();
        // Each round covers the whole axis, so that drift in machine speed does not skew the curve.
        for round in 0..rounds {
            for (at, kept) in &mut points {
                let values = growth.point(axis, *at, kept).unwrap_or_else(failure);
                results.add(round, json!({"measure": axis, "at": at}), values);
            }
        }
        // Save after each axis, in case the run is interrupted.
        let json = [
            ("machine", machine.clone()),
            ("rounds", json!(rounds)),
            ("seconds", json!(seconds)),
            ("took_seconds", json!(begin.elapsed().as_secs())),
            ("medians", json!(results.medians())),
            ("all", json!(results.rounds())),
        ];
        std::fs::write(&file, results::lines(&json))?;
    }
    Ok(())
}

impl Growth {
    fn start(&self, system: &System, name: &str) -> Result<Instance> {
        Instance::start(system, Location::new(system, &self.root, name)?, &Programs::default())
    }

    fn point(&self, axis: &str, at: u64, kept: &mut Option<Instance>) -> Result<Value> {
        let one = System::standalone(1);
        let count = at as usize;
        let write = json!({"do": "write", "callers": CALLERS, "leads": true});
        let (system, command) = match axis {
            "ordered" | "random" => return self.size(at, axis == "random", kept),
            "callers" => (one, json!({"do": "write", "callers": at})),
            "rows" => (one, json!({"do": "insert", "rows": at})),
            "batch" => (one, json!({"do": "batch", "rows": at})),
            "values" => (one, json!({"do": "insert", "bytes": at})),
            "voters" => (System::cluster(count.max(1), 0), write),
            "learners" => (System::cluster(3, count), write),
            "nodes" => (System::standalone(count), json!({"do": "insert", "callers": at})),
            _ => (one, json!({"do": "count", "callers": CALLERS, "own": true, "idle": at})),
        };
        let mut instance = self.start(&system, axis)?;
        if system.apart {
            let found = instance.ask(&json!({"do": "members"}), TIMEOUT)?;
            let voters = system.nodes - system.learners;
            if found != json!({"voters": voters, "learners": system.learners}) {
                return Err(format!("the cluster has {found}").into());
            }
        }
        let idles = ["voters", "learners", "nodes"].contains(&axis);
        let idle = idles.then(|| instance.idle(Duration::from_secs_f64(self.seconds)));
        let mut values = self.timed(&mut instance, command)?;
        if let Some([first, ..]) = idle.as_deref() {
            for name in ["resident_mib", "threads", "wakeups_per_second"] {
                values[format!("idle_{name}")] = first[name].clone();
            }
        }
        Ok(values)
    }

    fn size(&self, megabytes: u64, random: bool, kept: &mut Option<Instance>) -> Result<Value> {
        let mut instance = match kept.take() {
            Some(instance) => instance,
            None => {
                let mut instance = self.start(&System::standalone(1), &megabytes.to_string())?;
                let bytes = megabytes * 1_000_000;
                let fill = json!({"do": "fill-keyed", "bytes": bytes, "random": random});
                instance.ask(&fill, LONG_TIMEOUT)?;
                settled_disk_bytes(&instance.location.dir, TIMEOUT);
                instance
            }
        };
        let size = instance.ask(&json!({"do": "size"}), TIMEOUT)?;
        warm(&instance.location.dir);
        let read = self.timed(&mut instance, json!({"do": "read-keyed", "random": random}))?;
        let write = json!({"do": "write-keyed", "callers": CALLERS, "random": random});
        let mut values = self.timed(&mut instance, write)?;
        values["read_p50_us"] = read["p50_us"].clone();
        values["database_mb"] = json!(size["database_bytes"].as_f64().map(|bytes| bytes / 1e6));
        *kept = (megabytes >= KEPT_FROM).then_some(instance);
        Ok(values)
    }

    fn timed(&self, instance: &mut Instance, mut command: Value) -> Result<Value> {
        command["seconds"] = json!(self.seconds);
        let timeout = TIMEOUT + Duration::from_secs_f64(self.seconds);
        let mut values = instance.ask(&command, timeout)?;
        values["anonymous_mib"] = memory_of(instance.ids()[0])["anonymous_mib"].take();
        Ok(values)
    }
}
