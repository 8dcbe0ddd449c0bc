//! End-to-end tests of the executable, with pipes, a terminal and signals.

#![cfg(unix)]

mod attached;
mod commands;
mod databases;
mod feeds;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "http")]
mod http_users;
mod import;
mod maintenance;
mod membership;
mod restore;
mod root;
mod serve;
mod shell;
mod terminal;

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// How long anything may take before the test fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The program, with arguments that are separated by blanks.
fn quorumlite(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorumlite"));
    command.args(arguments.split_whitespace()).env_remove("QUORUMLITE_SECRET");
    command
}

/// Runs `command` with `input` on standard input.
fn run(mut command: Command, input: impl AsRef<[u8]>) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    let mut pipe = child.stdin.take().expect("a pipe");
    let input = input.as_ref().to_vec();
    // Write concurrently: the program produces output meanwhile, and may exit without reading
    // everything.
    std::thread::spawn(move || _ = pipe.write_all(&input));
    child.wait_with_output().expect("it ends")
}

/// The exit status, standard output and standard error.
fn outcome(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Lines that a process writes.
struct Lines(Receiver<String>);

impl Lines {
    fn of(source: impl Read + Send + 'static) -> Lines {
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(source).lines().map_while(Result::ok);
            lines.take_while(|line| sender.send(line.clone()).is_ok()).for_each(drop);
        });
        Lines(lines)
    }

    /// The next line. Panics on timeout.
    fn next(&self) -> String {
        self.0.recv_timeout(TEST_TIMEOUT).expect("another line")
    }
}

/// Sends `signal`, waits for the process to exit, and returns its status.
fn end(process: &mut Child, signal: Signal) -> Option<i32> {
    let id = i32::try_from(process.id()).expect("an id");
    kill(Pid::from_raw(id), signal).expect("it is there");
    let begun = Instant::now();
    while begun.elapsed() < TEST_TIMEOUT {
        if let Some(status) = process.try_wait().expect("a status") {
            return status.code();
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    _ = process.kill();
    panic!("{signal} does not end it");
}

/// Runs `sql`, which must succeed, in a shell on `dir` and returns the output.
fn ask(dir: &Path, sql: &str) -> String {
    let mut command = quorumlite("shell");
    command.arg(dir).arg(sql);
    let (status, out, err) = outcome(&run(command, ""));
    assert_eq!((status, &*err), (Some(0), ""), "{sql}");
    out
}
