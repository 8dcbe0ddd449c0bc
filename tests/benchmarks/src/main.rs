//! Compares Quorumlite with SQLite, hiqlite, rqlite and dqlite. Prints a table and writes JSON.
//!
//! Every database runs in a process of its own ([`child`]); the nodes of a cluster talk over
//! loopback. `--help` lists the options.

mod changes;
mod child;
mod dqlite;
mod grouped;
mod growth;
mod instance;
mod lasting;
mod machine;
mod member;
mod plain;
mod recovery;
mod results;
mod rqlite;
mod run;
mod servers;
mod shapes;
mod systems;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use load::{Arguments, Result, Subject};
use serde_json::json;

use dqlite::Dqlite;
use grouped::Grouped;
use member::Members;
use plain::Plain;
use results::Results;
use rqlite::Rqlite;
use run::Run;
use systems::{Programs, SYSTEMS};

const HELP: &str = "\
quorumlite-benchmarks [options]
  --rounds N       rounds of every measurement; the medians count (3)
  --seconds S      the window of one measurement (1.0)
  --parts LIST     of writes,batches,reads,transactions,memory,catch-up,long,million,size,snapshot,
                   restart (all)
  --systems LIST   names from the first line of a run's output (all available)
  --callers LIST   callers that write at the same time (1,16,64,256)
  --sizes LIST     sizes in MB of a database that is killed (10,500)
  --largest MB     the database that `size` compares with one of 10 MB (5000)
  --large          also kill and restart a database of that size (Quorumlite only)
  --snapshot MB    the database size for the snapshot transfer (500)
  --long S         the window of the long run (30)
  --idle S         for how long an idle process is watched (4)
  --writes N       writes before `million` measures memory (1000000)
  --hiqlite FILE   the program made in tests/benchmarks/hiqlite; hiqlite is left out without it
  --dir DIR        where the databases are made (the system's directory for temporary files, which
                   must be on a disk)
  --json FILE      where the results go (results.json)
  rqlite and dqlite take part where RQLITED and DQLITE_DEMO name their programs.
quorumlite-benchmarks growth --help
quorumlite-benchmarks changes --help";

const PARTS: [&str; 11] = [
    "writes",
    "batches",
    "reads",
    "transactions",
    "memory",
    "catch-up",
    "long",
    "million",
    "size",
    "snapshot",
    "restart",
];

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1).peekable();
    let outcome = match words.peek().map(String::as_str) {
        Some("--help") => {
            println!("{HELP}");
            Ok(())
        }
        Some("growth") if std::env::args().any(|word| word == "--help") => {
            println!("{}", growth::HELP);
            Ok(())
        }
        Some("growth") => growth::run(words.skip(1)),
        Some("changes") if std::env::args().any(|word| word == "--help") => {
            println!("{}", changes::HELP);
            Ok(())
        }
        Some("changes") => changes::run(words.skip(1)),
        Some("subject") => subject(words.skip(1)),
        _ => compare(words),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{e}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the comparison in the parent process.
fn compare(words: impl Iterator<Item = String>) -> Result<()> {
    let known = [
        "rounds", "seconds", "parts", "systems", "callers", "sizes", "large", "hiqlite", "dir",
        "json", "largest", "snapshot", "long", "idle", "writes",
    ];
    let arguments = Arguments::parse(words, &known)?;
    let programs = Programs::named(arguments.text("hiqlite"));
    let mut missing = Vec::new();
    let chosen: Vec<String> = arguments.list("systems")?;
    if let Some(name) = chosen.iter().find(|name| !SYSTEMS.iter().any(|s| s.name == **name)) {
        return Err(format!("--systems: {name:?} is none").into());
    }
    let mut systems = Vec::new();
    for system in SYSTEMS.iter().filter(|s| chosen.is_empty() || chosen.iter().any(|c| c == s.name))
    {
        match programs.of(system.kind) {
            Ok(_) => systems.push(system.clone()),
            Err(reason) => missing.push((system.name, reason)),
        }
    }
    let mut parts: BTreeSet<String> = arguments.list("parts")?.into_iter().collect();
    if let Some(part) = parts.iter().find(|part| !PARTS.contains(&part.as_str())) {
        return Err(format!("--parts: {part:?} is none of {}", PARTS.join(", ")).into());
    }
    if parts.is_empty() {
        parts = PARTS.map(str::to_owned).into();
    }
    let or =
        |given: Vec<u64>, default: &[u64]| if given.is_empty() { default.to_vec() } else { given };
    let sizes = or(arguments.list("sizes")?, &[10, 500]);
    let callers = or(arguments.list("callers")?, &[1, 16, 64, 256]);
    let parent = arguments.get("dir", std::env::temp_dir())?;
    std::fs::create_dir_all(&parent)?;
    let root = tempfile::tempdir_in(&parent)?;
    let mut run = Run {
        root: root.path().to_owned(),
        programs,
        systems,
        parts,
        rounds: arguments.get("rounds", 3_usize)?.max(1),
        seconds: arguments.get("seconds", 1.0_f64)?.clamp(0.05, 600.0),
        callers: callers.into_iter().map(|n| n.clamp(1, 4096) as usize).collect(),
        sizes: sizes.into_iter().map(|mb| mb * 1_000_000).collect(),
        large: arguments.has("large"),
        largest_bytes: arguments.get("largest", 5000_u64)? * 1_000_000,
        snapshot_bytes: arguments.get("snapshot", 500_u64)? * 1_000_000,
        long_seconds: arguments.get("long", 30.0_f64)?.clamp(0.1, 3600.0),
        idle: Duration::from_secs_f64(arguments.get("idle", 4.0_f64)?.clamp(0.1, 3600.0)),
        writes: arguments.get("writes", 1_000_000)?,
        results: Results::default(),
    };
    let names: Vec<_> = run.systems.iter().map(|s| s.name).collect();
    eprintln!("compared with rusqlite-full: {}", names.join(", "));
    for (name, reason) in &missing {
        eprintln!("{name}: {reason}");
    }
    let machine = machine::describe(root.path())?;
    let begin = Instant::now();
    run.run_rounds();
    run.lasting();
    run.recovery();
    let before: Vec<_> = SYSTEMS.iter().filter(|s| !s.durable).map(|s| s.name).collect();
    let not_found: Vec<_> =
        missing.iter().map(|(name, reason)| format!("{name}: {reason}")).collect();
    let json = [
        ("machine", machine),
        ("rounds", json!(run.rounds)),
        ("seconds", json!(run.seconds)),
        ("took_seconds", json!(begin.elapsed().as_secs())),
        ("answers_before_fsync", json!(before)),
        ("not_found", json!(not_found)),
        ("medians", json!(run.results.medians())),
        ("all", json!(run.results.rounds())),
    ];
    let file = arguments.get("json", String::from("results.json"))?;
    std::fs::write(&file, results::lines(&json))?;
    println!("{}", run.results.table());
    for (name, reason) in &missing {
        println!("{name}: {reason}");
    }
    println!("{} rounds in {:.0} s; written to {file}", run.rounds, begin.elapsed().as_secs_f64());
    Ok(())
}

/// Runs one database: the child.
fn subject(words: impl Iterator<Item = String>) -> Result<()> {
    let known = [
        "kind", "dir", "nodes", "sync", "ports", "fresh", "expect", "only", "learners", "program",
        "webhook",
    ];
    let arguments = Arguments::parse(words, &known)?;
    let dir = arguments.get("dir", PathBuf::from("."))?;
    let ports: Vec<u16> = arguments.list("ports")?;
    let program = arguments.get("program", PathBuf::new())?;
    let webhook = arguments.text("webhook");
    let fresh = arguments.has("fresh");
    let expect: i64 = arguments.get("expect", 0)?;
    let nodes = arguments.get("nodes", 1_usize)?;
    let voters = nodes.saturating_sub(arguments.get("learners", 0)?);
    let here = arguments.list("only")?.first().map_or(0..nodes, |only: &usize| *only..only + 1);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let served = runtime.block_on(async {
        match arguments.text("kind") {
            Some("plain") => {
                let synchronous = arguments.text("sync").unwrap_or("full");
                serve(Plain::open(Path::new(&dir), synchronous)?, expect).await
            }
            Some("grouped") => serve(Grouped::open(&dir)?, expect).await,
            Some("quorumlite") => {
                serve(Members::open(dir, &ports, voters, here, fresh, webhook).await?, expect).await
            }
            Some("rqlite") => {
                let way = arguments.text("sync").unwrap_or_default();
                serve(Rqlite::open(&program, &dir, &ports, way, webhook).await?, expect).await
            }
            Some("dqlite") => serve(Dqlite::open(&program, &dir, &ports).await?, expect).await,
            other => Err(format!("--kind: {other:?} is none").into()),
        }
    });
    // Do not wait for remaining tasks.
    runtime.shutdown_timeout(Duration::from_secs(1));
    served
}

async fn serve(subject: impl Subject, expect: i64) -> Result<()> {
    let max_id = subject.max_id().await?;
    if max_id < expect {
        return Err(format!("LOST: {expect} rows were acknowledged and {max_id} are there").into());
    }
    load::serve(subject, json!({"max_id": max_id})).await
}
