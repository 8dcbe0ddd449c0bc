//! [`Process`]: a database under test in a process of its own, and what can be seen from outside.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use load::{Error, Result, status_field};
use serde_json::{Value, json};

/// A running database.
pub struct Process {
    child: Child,
    /// None once it is killed.
    input: Option<ChildStdin>,
    replies: Receiver<Value>,
    /// From its start until it was ready.
    pub started: Duration,
    /// What it said when it was ready.
    pub ready: Value,
}

impl Process {
    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// Where it cannot be started, ends, or is not ready after `patience`.
    pub fn start(mut command: Command, patience: Duration) -> Result<Process> {
        let begin = Instant::now();
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|e| format!("{:?}: {e}", command.get_program()))?;
        let input = child.stdin.take();
        let (sender, replies) = channel();
        if let Some(output) = child.stdout.take() {
            std::thread::spawn(move || {
                for line in BufReader::new(output).lines().map_while(std::result::Result::ok) {
                    // A database may print lines of its own.
                    let Ok(reply) = serde_json::from_str(&line) else { continue };
                    if sender.send(reply).is_err() {
                        return;
                    }
                }
            });
        }
        let errors = child.stderr.take();
        let mut process =
            Process { child, input, replies, started: Duration::ZERO, ready: Value::Null };
        let last_words = errors.map(|errors| {
            std::thread::spawn(move || {
                // Read to the end, or the process would wait; the beginning says what went wrong.
                let lines = BufReader::new(errors).lines().map_while(std::result::Result::ok);
                let lines = lines.filter(|line| !line.trim().is_empty());
                lines.enumerate().fold(String::new(), |said, (number, line)| match number {
                    0 => line,
                    1..5 => format!("{said} {line}"),
                    _ => said,
                })
            })
        });
        match process.reply(patience) {
            Ok(ready) => process.ready = ready,
            Err(e) => {
                process.kill();
                let said = last_words.and_then(|thread| thread.join().ok());
                return Err(format!("{e}; it said: {}", said.unwrap_or_default()).into());
            }
        }
        process.started = begin.elapsed();
        Ok(process)
    }

    /// Gives a command and waits for what comes of it.
    ///
    /// # Errors
    /// What the database reports, or that it ended or took too long.
    pub fn ask(&mut self, command: &Value, patience: Duration) -> Result<Value> {
        let input = self.input.as_mut().ok_or("its input is closed")?;
        writeln!(input, "{command}")?;
        input.flush()?;
        self.reply(patience)
    }

    fn reply(&self, patience: Duration) -> Result<Value> {
        let reply = self.replies.recv_timeout(patience).map_err(|e| match e {
            RecvTimeoutError::Timeout => format!("no answer after {patience:?}"),
            RecvTimeoutError::Disconnected => "the process ended".into(),
        })?;
        match reply["error"].as_str() {
            Some(error) => Err(Error::from(error.to_owned())),
            None => Ok(reply),
        }
    }

    /// SIGKILL, for its servers too. Gives back what it had said and nobody had read yet.
    pub fn kill(&mut self) -> Vec<Value> {
        if let Some(_open_until_it_is_dead) = self.input.take() {
            // One that has ended by itself has taken its servers with it.
            if matches!(self.child.try_wait(), Ok(None)) {
                for holder in self.holders() {
                    // SAFETY: only a signal. Nobody has waited for them, so the ids are still theirs.
                    unsafe { libc::kill(holder as libc::pid_t, libc::SIGKILL) };
                }
            }
            let _ = self.child.kill();
            let _ = self.child.wait();
            // They hold their ports and locks until their last thread has gone.
            for server in self.holders() {
                let status = || std::fs::read_to_string(format!("/proc/{server}/status"));
                let gone =
                    |s: &str| s.contains("zombie") && status_field(s, "Threads") == Some(1.0);
                while status().is_ok_and(|status| !gone(&status)) {
                    std::thread::sleep(Duration::from_millis(2));
                }
            }
        }
        self.replies.iter().collect()
    }

    /// The ids of the processes that hold its nodes: those of its servers, or its own.
    pub fn holders(&self) -> Vec<u32> {
        let servers = self.ready["servers"].as_array().into_iter().flatten();
        let servers: Vec<_> = servers.filter_map(|id| Some(id.as_u64()? as u32)).collect();
        if servers.is_empty() { vec![self.child.id()] } else { servers }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The threads of a process and its memory in MiB: all that is resident, and what of it is not a file's.
pub fn memory_of(id: u32) -> Value {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
    let mib = |name| status_field(&status, name).map(|kib| kib / 1024.0);
    json!({
        "resident_mib": mib("VmRSS"), "anonymous_mib": mib("RssAnon"),
        "threads": status_field(&status, "Threads"),
    })
}

/// The bytes that a directory takes on disk.
pub fn disk_bytes(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(m) if m.is_dir() => disk_bytes(&entry.path()),
            Ok(m) => m.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

/// Reads the files below `dir`, so that the system has them in its page cache where there is room. Some virtual machines
/// empty that by themselves, and a read would then show the disk.
pub fn warm(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => warm(&entry.path()),
            // One that has gone meanwhile is not read by anybody.
            Ok(kind) if kind.is_file() => {
                let read = |file| {
                    let mut file = std::io::BufReader::with_capacity(1 << 20, file);
                    std::io::copy(&mut file, &mut std::io::sink())
                };
                _ = std::fs::File::open(entry.path()).and_then(read);
            }
            _ => {}
        }
    }
}

/// Waits until a directory keeps its size, and gives it.
pub fn settled_disk_bytes(dir: &Path, patience: Duration) -> u64 {
    let begin = Instant::now();
    let (mut size, mut since) = (disk_bytes(dir), Instant::now());
    while since.elapsed() < Duration::from_secs(2) && begin.elapsed() < patience {
        std::thread::sleep(Duration::from_millis(200));
        let now = disk_bytes(dir);
        if now != size {
            (size, since) = (now, Instant::now());
        }
    }
    size
}
