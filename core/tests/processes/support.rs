//! Clients in the test's process, and child processes that open the same directory.
//!
//! The methods of [`Child`] block, so tests need `#[tokio::test(flavor = "multi_thread")]`.

#![allow(dead_code, reason = "some helpers are used only on Unix")]

use std::path::Path;
use std::time::Duration;

use quorumlite::{Config, Node, SessionOptions};

use crate::common::process::{Process, SETUP, serve};
use crate::common::{ENDLESS_TIMEOUT, SECRET, eventually};

/// The options of a standalone node, with a timeout that suits a busy machine.
pub fn config(dir: &Path) -> Config {
    Config::new(dir).timeout(Duration::from_secs(30))
}

/// Opens a client, which takes over when its owner ends. If no other process has `dir` open, the
/// owner runs in this process and closes with its last client.
pub async fn client_of(dir: &Path) -> Node {
    Node::open(config(dir).through_socket(true)).await.expect("a client")
}

/// Waits until the process of `node` has taken over.
pub async fn until_owner(node: &Node) {
    eventually("the takeover", || async { node.is_owner().then_some(()) }).await;
}

/// A child process with an open node: the owner if it opened first, and otherwise a client.
/// Dropping it kills the process.
pub struct Child(Process);

impl Child {
    /// Starts a process that answers the commands of [`child_process`].
    pub fn open(dir: &Path) -> Child {
        Child::open_with(dir, &[])
    }

    /// As [`Child::open`], with options that [`child_config`] knows.
    pub fn open_with(dir: &Path, options: &[(&str, &str)]) -> Child {
        Child::run("support::child_process", dir, options)
    }

    /// Starts `test`, which must open [`child_config`] and call [`serve`].
    pub fn run(test: &str, dir: &Path, options: &[(&str, &str)]) -> Child {
        let setup = serde_json::to_string(&(dir, options)).expect("JSON");
        Child(Process::start(test, &setup))
    }

    pub fn pid(&self) -> u32 {
        self.0.pid()
    }

    /// Sends a command and returns its answer.
    pub fn ask(&mut self, command: &str) -> String {
        self.0.ask(command)
    }

    pub fn is_owner(&mut self) -> bool {
        self.ask("is_owner") == "true"
    }

    /// Runs a statement in the child's session.
    pub fn execute(&mut self, sql: &str) {
        assert_eq!(self.ask(&format!("execute {sql}")), "ok");
    }

    /// Acquires a lock, which the child never releases.
    pub fn lock(&mut self, name: &str) {
        assert_eq!(self.ask(&format!("lock {name}")), "ok");
    }

    /// Closes the node, and then ends the process.
    pub fn close(mut self) {
        assert_eq!(self.ask("close"), "ok");
    }

    /// Kills the process and waits until it has ended.
    pub fn kill(self) {}

    /// Returns when all threads of the process have stopped.
    #[cfg(unix)]
    pub fn suspend(&self) {
        use rustix::process::{Pid, Signal, WaitOptions, waitpid};
        self.0.signal(Signal::STOP);
        waitpid(Pid::from_raw(self.pid() as i32), WaitOptions::UNTRACED).expect("a stopped child");
    }

    #[cfg(unix)]
    pub fn resume(&self) {
        self.0.signal(rustix::process::Signal::CONT);
    }
}

/// The options of this child process, or `None` in a normal test run.
pub fn child_config() -> Option<Config> {
    let setup = std::env::var(SETUP).ok()?;
    let (dir, options): (String, Vec<(String, String)>) =
        serde_json::from_str(&setup).expect("JSON");
    let set = |config: Config, (name, value): (String, String)| match name.as_str() {
        "node_id" => config.node_id(value),
        "listen" => config.listen(value).secret(SECRET),
        "join" => config.join([value]),
        "http" => config.http(value),
        "socket" => config.socket(value == "true"),
        "exclusive" => config.exclusive(value == "true"),
        "client_only" => config.client_only(value == "true"),
        _ => panic!("unknown option {name}"),
    };
    Some(options.into_iter().fold(config(Path::new(&dir)), set))
}

/// The main function of a [`Child`].
#[test]
pub fn child_process() {
    let Some(config) = child_config() else { return };
    let runtime = quorumlite::host::runtime().unwrap();
    let node = runtime.block_on(Node::open(config)).unwrap();
    let options = SessionOptions { idle_timeout: ENDLESS_TIMEOUT, ..Default::default() };
    let session = runtime.block_on(async { node.session(options) }).unwrap();
    let mut locks = Vec::new();
    serve(|command| {
        runtime.block_on(async {
            let result = match command {
                ["is_owner"] => return node.is_owner().to_string(),
                ["execute", sql @ ..] => session.execute(sql.join(" "), ()).await.map(drop),
                ["lock", name] => {
                    node.lock(name, Default::default()).await.map(|lock| locks.push(lock))
                }
                ["close"] => node.close().await,
                _ => panic!("unknown command {command:?}"),
            };
            result.map_or_else(|error| error.code().as_str().to_owned(), |()| "ok".to_owned())
        })
    });
}
