//! Sends generated and mutated SQL from the application, over HTTP and from a device with a token.
//! Each call must end within its timeout, and the node must neither crash nor stop.
//!
//! The nodes run in a child process. After a failure, the calls are replayed in fresh directories
//! and reduced to a minimal sequence.
//!
//! QUORUMLITE_FUZZ_SQL_SECONDS says for how long (default 12, with the same statements each time),
//! QUORUMLITE_FUZZ_SQL_SEED repeats a run, QUORUMLITE_FUZZ_SQL_CALLS names a file of calls, one a
//! line as they are printed, that is run instead.

mod call;
mod child;
mod generator;
mod minimize;
mod mutate;
mod nest;
mod seeds;
#[path = "../sql/sql_logic/split.rs"]
mod split;
#[path = "../support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use call::Call;
use child::{Answer, Process, SLACK, TIMEOUT};
use generator::Generator;

/// Calls per pair of nodes.
const EPOCH: usize = 300;
/// Calls between replica comparisons.
const CHECK: usize = 60;
/// Different failures that a run collects before it ends.
const FAILURES: usize = 12;

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

/// Describes an unacceptable response. The first word classifies the failure.
fn violation(call: Option<&Call>, answer: &Answer) -> Option<String> {
    let Answer { milliseconds, kind, rest } = answer;
    let (allowed, limit): (&[&str], _) = match call {
        Some(_) => (&["Ok", "Sql", "Constraint", "Forbidden", "Busy", "Timeout"], TIMEOUT + SLACK),
        None => (&["Ok", "Open"], Duration::MAX),
    };
    if !allowed.contains(&kind.as_str()) {
        return Some(format!("{kind} {rest}"));
    }
    (Duration::from_millis(*milliseconds) > limit)
        .then(|| format!("Slow {milliseconds} ms: {kind} {rest}"))
}

/// Runs `calls` on fresh nodes and checks them. Returns the first violation and the number of calls
/// made.
fn replay(calls: &[Call]) -> (Option<String>, usize) {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut process, answer) = Process::start(dir.path());
    if let Some(text) = violation(None, &answer) {
        return (Some(text), 0);
    }
    for (i, call) in calls.iter().enumerate() {
        let answer = process.ask(&call.to_line());
        if let Some(text) = violation(Some(call), &answer) {
            return (Some(text), i + 1);
        }
    }
    (final_checks(process, dir.path()), calls.len())
}

/// Compares the nodes, reopens the second, then reopens both.
fn final_checks(mut process: Process, dir: &std::path::Path) -> Option<String> {
    for line in ["check", "reopen", "check"] {
        if let Some(text) = violation(None, &process.ask(line)) {
            return Some(format!("{text} ({line})"));
        }
    }
    drop(process);
    let (mut process, answer) = Process::start(dir);
    violation(None, &answer)
        .or_else(|| violation(None, &process.ask("check")))
        .map(|text| format!("{text} (started again)"))
}

struct Run {
    seed: u64,
    calls: usize,
    outcomes: BTreeMap<String, usize>,
    /// Keyed by the first words of the violation.
    failures: BTreeMap<String, String>,
}

impl Run {
    /// Fuzzes one pair of nodes until the epoch ends or a check fails.
    fn epoch(&mut self, generator: &mut Generator, end: Instant) {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut process, answer) = Process::start(dir.path());
        assert!(violation(None, &answer).is_none(), "fresh nodes do not open: {answer:?}");
        let mut history: Vec<Call> = Vec::new();
        for call in generator.opening() {
            history.push(call);
        }
        let opening = history.len();
        let mut i = 0;
        while i < EPOCH && (Instant::now() < end || i < opening) {
            if i >= opening {
                history.push(generator.next());
            }
            let call = &history[i];
            i += 1;
            self.calls += 1;
            let answer = process.ask(&call.to_line());
            let word = answer.rest.split(' ').next().unwrap_or_default();
            *self.outcomes.entry(format!("{} {word}", answer.kind)).or_default() += 1;
            let mut found = violation(Some(call), &answer);
            if found.is_none() && i % CHECK == 0 {
                let lines =
                    if i % (2 * CHECK) == 0 { &["reopen", "check"][..] } else { &["check"] };
                found = lines.iter().find_map(|line| violation(None, &process.ask(line)));
            }
            if let Some(text) = found {
                return self.failed(&history, &text);
            }
        }
        if let Some(text) = final_checks(process, dir.path()) {
            self.failed(&history, &text);
        }
    }

    fn failed(&mut self, history: &[Call], text: &str) {
        let sort = minimize::sort(text);
        println!("seed {}, call {}: {text}", self.seed, self.calls);
        if self.failures.contains_key(&sort) {
            return;
        }
        let (calls, text) = minimize::minimize(history, text);
        let mut report = format!("{text}\nafter these calls:\n");
        for call in &calls {
            report += &call.to_line();
            report.push('\n');
        }
        println!("{report}");
        if let Some(folder) = std::env::var_os("QUORUMLITE_FUZZ_SQL_FINDINGS") {
            let name = format!("{}-{}.jsonl", self.seed, self.calls);
            std::fs::write(std::path::Path::new(&folder).join(name), &report).expect("a file");
        }
        self.failures.insert(sort, report);
    }
}

#[test]
fn no_sql_causes_a_crash_a_hang_or_a_stop() {
    if let Some(file) = std::env::var_os("QUORUMLITE_FUZZ_SQL_CALLS") {
        let text = std::fs::read_to_string(file).expect("a file of calls");
        let calls: Vec<Call> =
            text.lines().filter(|line| line.starts_with('{')).map(Call::from_line).collect();
        let (violation, made) = replay(&calls);
        assert!(violation.is_none(), "after {made} calls: {violation:?}");
        return;
    }
    let seconds = setting("QUORUMLITE_FUZZ_SQL_SECONDS");
    let mut drawn = 1u64.to_le_bytes();
    if seconds.is_some() {
        getrandom::fill(&mut drawn).expect("a seed");
        drawn[6..].fill(0);
    }
    let seed = setting("QUORUMLITE_FUZZ_SQL_SEED").unwrap_or(u64::from_le_bytes(drawn));
    println!("QUORUMLITE_FUZZ_SQL_SEED={seed}");
    let end = Instant::now() + Duration::from_secs(seconds.unwrap_or(12));
    let mut generator = Generator::new(seed);
    let mut run = Run { seed, calls: 0, outcomes: BTreeMap::new(), failures: BTreeMap::new() };
    while Instant::now() < end && run.failures.len() < FAILURES {
        run.epoch(&mut generator, end);
    }
    println!("{} calls; {:?}", run.calls, run.outcomes);
    let failures: Vec<String> = run.failures.into_values().collect();
    assert!(failures.is_empty(), "seed {seed}\n{}", failures.join("\n\n"));
    // Statements that all fail to parse would not reach the compiler.
    let succeeded = run.outcomes.get("Ok ").copied().unwrap_or_default();
    assert!(succeeded * 8 > run.calls, "too few statements succeed: {:?}", run.outcomes);
}
