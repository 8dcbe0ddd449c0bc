//! Members in processes of their own, to be killed and suspended.
//!
//! Each process is the test executable. One test reads its [`setup`], opens the node, prints `open`
//! and handles commands from standard input.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{SystemTime, UNIX_EPOCH};

use quorumlite::Config;
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};

use super::{eventually_sync, free_address, member};

pub const SETUP: &str = "QUORUMLITE_TEST_MEMBER";

/// Wall-clock time in microseconds, comparable across processes.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_micros() as u64
}

/// This child's member configuration, or `None` in a normal test run.
pub fn setup() -> Option<Config> {
    let setup = std::env::var(SETUP).ok()?;
    let [dir, id, listen, join] = setup.split('|').collect::<Vec<_>>()[..] else {
        panic!("bad setup")
    };
    let join: Vec<&str> = join.split(',').filter(|a| !a.is_empty()).collect();
    Some(member(Path::new(dir), id, listen, &join))
}

/// Prints `open`, then answers each input line with `handle_command`.
pub fn serve(mut handle_command: impl FnMut(&[&str]) -> String) {
    println!("\n= open");
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        println!("= {}", handle_command(&line.split_whitespace().collect::<Vec<_>>()));
    }
}

/// Reads a child's output on a thread, so that the caller can wait for a line with a timeout.
pub fn read_lines(stdout: ChildStdout) -> Receiver<String> {
    let (sender, lines) = channel();
    std::thread::spawn(move || {
        BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    lines
}

pub struct Process {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Process {
    /// Runs `test` in a child process, and waits until it has opened its node.
    pub fn start(test: &str, setup: &str) -> Process {
        let mut child = Command::new(std::env::current_exe().expect("this executable"))
            .args([test, "--exact", "--include-ignored", "--nocapture", "--test-threads=1"])
            .env(SETUP, setup)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child process");
        let orders = child.stdin.take().expect("its input");
        let answers = BufReader::new(child.stdout.take().expect("its output"));
        let mut process = Process { child, orders, answers };
        assert_eq!(process.answer(), "open");
        process
    }

    pub fn answer(&mut self) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            let bytes = self.answers.read_line(&mut line).expect("its output");
            assert!(bytes > 0, "the child has ended");
            if let Some(answer) = line.strip_prefix("= ") {
                return answer.trim_end_matches('\n').to_owned();
            }
        }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn send(&mut self, order: &str) {
        writeln!(self.orders, "{order}").expect("the child lives");
    }

    pub fn ask(&mut self, order: &str) -> String {
        self.send(order);
        self.answer()
    }

    #[cfg(unix)]
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a signal");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Kill the child even if the test fails.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A cluster of child processes, which must support the `state` command.
pub struct Processes {
    /// The test that each of them runs.
    test: &'static str,
    pub dir: tempfile::TempDir,
    addresses: Vec<String>,
    pub members: Vec<Option<Process>>,
}

impl Processes {
    pub fn start(test: &'static str, count: usize) -> Processes {
        let mut all = Processes::prepare(test, count);
        for i in 0..count {
            all.open(i);
        }
        all
    }

    /// A cluster whose processes are not started yet.
    pub fn prepare(test: &'static str, count: usize) -> Processes {
        let dir = tempfile::tempdir().expect("a directory");
        let addresses = (0..count).map(|_| free_address()).collect();
        let members = (0..count).map(|_| None).collect();
        Processes { test, dir, addresses, members }
    }

    pub fn kill(&mut self, i: usize) {
        drop(self.members[i].take().expect("it runs"));
    }

    pub fn open(&mut self, i: usize) {
        self.members[i] = Some(Process::start(self.test, &self.setup(i)));
    }

    /// What [`Process::start`] needs to open member `i`, or to become a client of it.
    pub fn setup(&self, i: usize) -> String {
        let join = if i == 0 { "" } else { &self.addresses[0] };
        format!("{}|n{}|{}|{join}", self.dir.path().display(), i + 1, self.addresses[i])
    }

    pub fn others(&mut self) -> impl Iterator<Item = &mut Process> {
        self.members.iter_mut().flatten()
    }

    pub fn leader(&mut self) -> usize {
        eventually_sync("a leader that knows of itself", || {
            self.members
                .iter_mut()
                .position(|m| m.as_mut().is_some_and(|m| m.ask("state") == "leader"))
        })
    }
}
