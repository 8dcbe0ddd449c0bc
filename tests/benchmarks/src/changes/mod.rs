//! Benchmarks of feeds, webhooks and live queries. Prints each figure beside its target.

pub mod consumers;
mod receiver;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use load::{Arguments, Result};
use serde_json::{Value, json};

use crate::instance::{Instance, TIMEOUT};
use crate::systems::{Kind, Location, Programs, SYSTEMS};
use receiver::Receiver;

/// What `changes --help` prints.
pub const HELP: &str = "\
quorumlite-benchmarks changes [options]
  --parts LIST      of no-feed,feed,watchers,webhook,latency,idle (all)
  --previous FILE   this program from an earlier revision, which `no-feed` compares with
  --rounds N        how often each database is started (5)
  --seconds S       for how long it is written each time (3.0)
  --dir DIR         as without `changes`
  `webhook` compares with rqlite if RQLITED names its program.";

const PARTS: [&str; 6] = ["no-feed", "feed", "watchers", "webhook", "latency", "idle"];
const SINGLE: &str = "quorumlite-1";
const CLUSTER: &str = "quorumlite-3-apart";
const WRITERS: usize = 64;
const WATCHERS: usize = 1000;
/// Two databases alternate this often in a round, so that the machine's drift affects both.
const PAIRS: usize = 6;
/// Idle threads of tokio's blocking pool wake up once, after 10 s, to exit.
const SETTLING_TIME: Duration = Duration::from_secs(10);

struct Benchmark {
    root: PathBuf,
    programs: Programs,
    rounds: usize,
    seconds: f64,
}

/// Measures the parts that the command line names.
///
/// # Errors
/// An option is invalid, a database fails, or Quorumlite does not deliver every change.
pub fn run(words: impl Iterator<Item = String>) -> Result<()> {
    let arguments = Arguments::parse(words, &["parts", "previous", "rounds", "seconds", "dir"])?;
    let parts = arguments.text("parts").map_or(PARTS.to_vec(), |list| list.split(',').collect());
    let parent = arguments.get("dir", std::env::temp_dir())?;
    std::fs::create_dir_all(&parent)?;
    let root = tempfile::tempdir_in(&parent)?;
    let benchmark = Benchmark {
        root: root.path().to_owned(),
        programs: Programs::named(None),
        rounds: arguments.get("rounds", 5_usize)?.max(1),
        seconds: arguments.get("seconds", 3.0_f64)?.clamp(0.3, 30.0),
    };
    let current = &benchmark.programs;
    println!("| figure | system | median | quartiles | target |\n|---|---|---:|---:|---|");
    for part in parts {
        match part {
            "no-feed" => match arguments.text("previous").map(Programs::with_subject) {
                Some(previous) => {
                    benchmark.write_rate("no feed / previous build", &previous, None, "≥ 0.97")?;
                }
                None => eprintln!("NOT MEASURED: the previous build (--previous is not given)"),
            },
            "feed" => {
                let setup = json!({"do": "consume"});
                benchmark.write_rate("one feed / none", current, Some(&setup), "≥ 0.6")?;
            }
            "watchers" => {
                let setup = json!({"do": "watch", "count": WATCHERS});
                benchmark.write_rate(
                    "1,000 live queries / none",
                    current,
                    Some(&setup),
                    "≥ 0.9",
                )?;
            }
            "webhook" => benchmark.webhook()?,
            "latency" => benchmark.latency()?,
            "idle" => benchmark.idle()?,
            _ => return Err(format!("--parts: {part:?} is none of {}", PARTS.join(", ")).into()),
        }
    }
    Ok(())
}

impl Benchmark {
    fn start(&self, name: &str, programs: &Programs, webhook: Option<&str>) -> Result<Instance> {
        let system = SYSTEMS.iter().find(|system| system.name == name).ok_or("unknown system")?;
        let root = tempfile::tempdir_in(&self.root)?.keep();
        let mut location = Location::new(system, &root, "changes")?;
        location.webhook = webhook.map(str::to_owned);
        Instance::start(system, location, programs)
    }

    /// Compares this build after the command `setup` with the `baseline` build without it.
    fn write_rate(
        &self,
        what: &str,
        baseline: &Programs,
        setup: Option<&Value>,
        target: &str,
    ) -> Result<()> {
        for system in [SINGLE, CLUSTER] {
            let mut ratios = Vec::new();
            for _ in 0..self.rounds {
                let mut sides = [
                    self.start(system, baseline, None)?,
                    self.start(system, &self.programs, None)?,
                ];
                if let Some(setup) = setup {
                    sides[1].ask(setup, TIMEOUT)?;
                }
                for pair in 0..PAIRS {
                    let mut rates = [0.0; 2];
                    for side in [pair % 2, 1 - pair % 2] {
                        let started = Instant::now();
                        let rows = write(&mut sides[side], self.seconds / PAIRS as f64)?;
                        if setup.is_some() {
                            sides[side].ask(&json!({"do": "drain"}), TIMEOUT)?;
                        }
                        rates[side] = rows / started.elapsed().as_secs_f64();
                    }
                    ratios.push(rates[1] / rates[0]);
                }
            }
            print_row(&format!("write rate: {what}"), system, ratios, target);
        }
        Ok(())
    }

    fn webhook(&self) -> Result<()> {
        let mut systems = vec![CLUSTER];
        match self.programs.of(Kind::Rqlite) {
            Ok(_) => systems.extend(["rqlite-3", "rqlite-3-gathered"]),
            Err(reason) => eprintln!("NOT MEASURED: rqlite's webhook ({reason})"),
        }
        let mut rates = vec![Vec::new(); systems.len()];
        for _ in 0..self.rounds {
            for (system, rates) in systems.iter().zip(&mut rates) {
                rates.push(self.webhook_rate(system)?);
            }
        }
        for (system, measured) in systems.into_iter().zip(&rates) {
            print_row("webhook changes a second", system, measured.clone(), "");
            if system != CLUSTER {
                let ratios = rates[0].iter().zip(measured).map(|(ours, theirs)| ours / theirs);
                print_row("webhook rate: Quorumlite / rqlite", system, ratios.collect(), "≥ 3");
            }
        }
        Ok(())
    }

    /// Distinct rows received a second, from the first write to the last delivery.
    fn webhook_rate(&self, system: &str) -> Result<f64> {
        let receiver = Receiver::start()?;
        let mut instance = self.start(system, &self.programs, Some(&receiver.url))?;
        let started = Instant::now();
        let written = write(&mut instance, self.seconds)? as usize;
        let (received, ended) = receiver.wait_for(written)?;
        if received != written {
            let message = format!("{system} delivered {received} of {written} rows");
            if system == CLUSTER {
                return Err(message.into());
            }
            eprintln!("{message}");
        }
        Ok(received as f64 / (ended - started).as_secs_f64())
    }

    fn latency(&self) -> Result<()> {
        // One task times both the write and the live query, so the nodes share a process.
        let system = "quorumlite-3";
        for (writer, name) in ["the leader", "that follower"].into_iter().enumerate() {
            let command = json!({"do": "watch-latency", "writer": writer, "leads": true});
            let mut ratios = Vec::new();
            for _ in 0..self.rounds {
                let reply = self.start(system, &self.programs, None)?.ask(&command, TIMEOUT)?;
                ratios.push(number(&reply, "watch_seconds")? / number(&reply, "write_seconds")?);
            }
            let what = format!("latency: live query on a follower / write on {name}");
            print_row(&what, system, ratios, "≤ 2");
        }
        Ok(())
    }

    fn idle(&self) -> Result<()> {
        for (count, target) in [(0, ""), (WATCHERS, "as with 0")] {
            let mut instance = self.start(SINGLE, &self.programs, None)?;
            instance.ask(&json!({"do": "watch", "count": count}), TIMEOUT)?;
            std::thread::sleep(SETTLING_TIME);
            let window = Duration::from_secs_f64(self.seconds);
            let rates = (0..self.rounds)
                .map(|_| number(&instance.idle(window)[0], "wakeups_per_second"))
                .collect::<Result<_>>()?;
            let what = format!("idle wake-ups a second with {count} live queries");
            print_row(&what, SINGLE, rates, target);
        }
        Ok(())
    }
}

/// Writes single rows on the leader, and returns their number, including the warm-up.
fn write(instance: &mut Instance, seconds: f64) -> Result<f64> {
    let command = json!({"do": "write", "callers": WRITERS, "seconds": seconds, "leads": true});
    number(&instance.ask(&command, TIMEOUT)?, "counted")
}

fn number(reply: &Value, name: &str) -> Result<f64> {
    reply[name].as_f64().ok_or_else(|| format!("{name} is missing in {reply}").into())
}

fn print_row(figure: &str, system: &str, mut values: Vec<f64>, target: &str) {
    values.sort_by(f64::total_cmp);
    let [low, median, high] = [1, 2, 3].map(|quarter| values[values.len() * quarter / 4]);
    println!("| {figure} | {system} | {median:.3} | {low:.2} to {high:.2} | {target} |");
}
