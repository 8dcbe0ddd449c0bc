//! Nodes without an application, as processes of their own.

use std::io::{Write, pipe};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
pub use quorumlite_base::testing::free_address;
use serde_json::Value;

use super::commands::{json, on};
use super::{Lines, TEST_TIMEOUT, ask, end, outcome, quorumlite, run};

/// A command for the member in `dir`.
pub fn member(command: &str, dir: &Path, options: &str) -> Command {
    let mut command = quorumlite(command);
    command.arg(dir).args(["--timeout", "60"]).args(options.split(' '));
    command.env("QUORUMLITE_SECRET", "a secret for tests");
    command
}

/// A running `quorumlite serve` and its output.
pub struct Served {
    process: Child,
    pub lines: Lines,
}

impl Served {
    pub fn start(dir: &Path, options: &str) -> Served {
        Served::spawn(member("serve --json", dir, options))
    }

    pub fn spawn(mut command: Command) -> Served {
        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let lines = Lines::of(process.stdout.take().expect("a pipe"));
        Served { process, lines }
    }

    /// Reads until an event of `kind` appears.
    pub fn wait_for(&mut self, kind: &str) -> Value {
        loop {
            let event: Value = serde_json::from_str(&self.lines.next()).expect("JSON");
            if event["kind"] == kind {
                return event;
            }
        }
    }

    /// Stops the process with `signal` and returns its exit status.
    pub fn end(mut self, signal: Signal) -> Option<i32> {
        end(&mut self.process, signal)
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        // The process is still running only if the test has failed.
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

/// Waits until the status of the node in `dir` satisfies `holds`, and returns it.
pub fn status_when(dir: &Path, holds: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        // This makes the node poll the other members now.
        json(on("members --json", dir, ""));
        let status = json(on("status --json", dir, ""));
        if holds(&status) {
            return status;
        }
        assert!(begun.elapsed() < TEST_TIMEOUT, "{status}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn three_served_nodes_form_a_cluster_and_stop_on_a_signal() {
    let home = tempfile::tempdir().expect("a directory");
    let dirs = ["n1", "n2", "n3"].map(|name| home.path().join(name));
    let [first, second, third] = [(); 3].map(|()| free_address());

    ask(&dirs[0], "CREATE TABLE t(a)");
    let mut n1 = Served::start(&dirs[0], &format!("--listen {first}"));
    n1.wait_for("ready");
    let mut n2 = Served::start(
        &dirs[1],
        &format!("--node-id n2 --listen {second} --peers {first},{second}"),
    );
    assert_eq!(n2.wait_for("ready")["node_id"], "n2");
    let mut n3 = Served::start(
        &dirs[2],
        &format!("--role learner --listen {third} --join {first},{second}"),
    );
    n3.wait_for("ready");
    n3.wait_for("leader_changed");
    assert_eq!(n3.end(Signal::SIGTERM), Some(0));

    // Reopen the second member as a shell, which contacts the others.
    assert_eq!(n2.end(Signal::SIGINT), Some(0));
    let mut shell = member("shell", &dirs[1], &format!("--listen {second}"));
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let lines = Lines::of(shell.stdout.take().expect("a pipe"));
    let mut input = shell.stdin.take().expect("a pipe");
    let script = "INSERT INTO t VALUES (7);\n.consistency linearizable\nSELECT a FROM t;\n";
    input.write_all(script.as_bytes()).expect("it reads");
    assert_eq!(lines.next(), "7");
    let begun = Instant::now();
    loop {
        input.write_all(b".members\n").expect("it reads");
        let members = [(); 3].map(|()| lines.next()).join("\n");
        if members.contains(&format!("{first} voter, reachable"))
            && members.contains(&format!("{second} voter"))
            && members.contains(&format!("{third} learner, unreachable"))
        {
            break;
        }
        assert!(begun.elapsed() < TEST_TIMEOUT, "{members}");
    }
    drop(input);
    assert_eq!(shell.wait().expect("it ends").code(), Some(0));

    assert_eq!(n1.end(Signal::SIGTERM), Some(0));
    let mut members = quorumlite("members");
    members.arg(&dirs[2]);
    assert_eq!(outcome(&run(members, "")).1.lines().count(), 3);
}

/// As a voter it would weaken the quorum when it exits.
#[test]
fn a_shell_that_joins_gets_no_vote() {
    let home = tempfile::tempdir().expect("a directory");
    let dirs = ["served", "shell"].map(|name| home.path().join(name));
    let [first, second] = [(); 2].map(|()| free_address());
    // This node's output pipe is full and never read.
    let (reader, writer) = pipe().expect("a pipe");
    let mut filler = writer.try_clone().expect("a descriptor");
    let filler = std::thread::spawn(move || while filler.write_all(&[0; 4096]).is_ok() {});
    let mut served = member("serve", &dirs[0], &format!("--listen {first}"));
    let mut served = served.stdout(writer).spawn().expect("it starts");

    for options in [format!("--listen {second} --join {first}"), format!("--listen {second}")] {
        let output = run(member("shell", &dirs[1], &options), "SELECT 'in';\n.status\n");
        let (status, out, err) = outcome(&output);
        assert_eq!((status, &*err), (Some(0), ""));
        assert!(out.starts_with("in\n") && out.contains(&format!("{second} learner")), "{out}");
    }
    assert_eq!(end(&mut served, Signal::SIGTERM), Some(0));
    drop(reader);
    filler.join().expect("it ends with the pipe");
}

#[test]
fn a_list_may_have_blanks_after_its_commas() {
    let home = tempfile::tempdir().expect("a directory");
    let addresses = [free_address(), free_address(), free_address()];
    let accepted = home.path().join("accepted");
    std::fs::write(&accepted, "another secret for tests").expect("a file");
    let start = |i: usize| {
        let dir = home.path().join(i.to_string());
        let mut command = member("serve --json", &dir, &format!("--listen {}", addresses[i]));
        command.env("QUORUMLITE_PEERS", addresses.join(", "));
        command.env("QUORUMLITE_ACCEPTED_SECRET_FILE", format!("{0}, {0}", accepted.display()));
        Served::spawn(command)
    };
    let _nodes = [0, 1, 2].map(start);
    let begun = Instant::now();
    loop {
        let mut health = quorumlite("health --can-stop");
        health.arg(home.path().join("0"));
        let (status, out, err) = outcome(&run(health, ""));
        if status == Some(0) {
            break;
        }
        assert!(begun.elapsed() < TEST_TIMEOUT, "{out}{err}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn what_an_env_file_leaves_in_a_path_is_named_and_nothing_is_created() {
    let home = tempfile::tempdir().expect("a directory");
    let refuses = |mut command: Command, cause: &str| {
        command.current_dir(&home);
        let (status, _, err) = outcome(&run(command, ""));
        assert!(status != Some(0) && err.contains(cause), "{cause}: {err}");
        assert_eq!(std::fs::read_dir(&home).expect("a listing").count(), 0);
    };
    for (name, value, cause) in [
        ("DIR", "\"/data\"", "begins with a quote"),
        ("DIR", "data\r", "has a carriage return"),
        ("DIR", "data ", "begins or ends with a blank"),
        ("BACKUPS", "~/backups", "begins with ~"),
        ("DATABASES", "a.db:'b.db'", "begins with a quote"),
    ] {
        // Unlike `serve`, this ends if the value is accepted.
        let mut command = quorumlite("shell data");
        command.env(format!("QUORUMLITE_{name}"), value);
        refuses(command, &format!("QUORUMLITE_{name} {cause}"));
    }
    for (dir, cause) in [("\"/data\"", "is in quotes"), ("data\r", "has a carriage return")] {
        let mut command = quorumlite("shell");
        command.arg(dir);
        refuses(command, cause);
    }
}

#[cfg(unix)]
#[test]
fn a_variable_that_run_would_misread_is_named_and_nothing_is_created() {
    let home = tempfile::tempdir().expect("a directory");
    for (name, value, cause) in [
        ("QUORUMLITE_DATABASES", "a.db,b.db", "separate paths with ':'"),
        ("QUORUMLITE_DATABASES", "one/, two/", "separate paths with ':'"),
        ("QUORUMLITE_DATABASES", "a.db b.db", "separate paths with ':'"),
        ("QUORUMLITE_MAX_FILE_BYTES", "bad", "pass --max-file-bytes"),
        ("QUORUMLITE_INSTANCES", "all", "pass --instances"),
        ("\u{feff}QUORUMLITE_PEERS", "a:1", "QUORUMLITE_PEERS has a byte order mark"),
    ] {
        let mut command = quorumlite("run --database c.db --once -- true");
        command.current_dir(&home).env(name, value);
        let (status, _, err) = outcome(&run(command, ""));
        assert!(status != Some(0) && err.contains(cause), "{cause}: {err}");
        assert_eq!(std::fs::read_dir(&home).expect("a listing").count(), 0);
    }
}
