//! [`Process`]: runs a database in a child process and measures it externally.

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
    /// The startup time.
    pub started: Duration,
    /// Its readiness message.
    pub ready: Value,
}

impl Process {
    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// The process fails to start, exits, or is not ready within `timeout`.
    pub fn start(mut command: Command, timeout: Duration) -> Result<Process> {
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
        let stderr_reader = errors.map(|errors| {
            std::thread::spawn(move || {
                // Drain the pipe so the process never blocks. The first lines describe the error.
                let lines = BufReader::new(errors).lines().map_while(std::result::Result::ok);
                let lines = lines.filter(|line| !line.trim().is_empty());
                lines.enumerate().fold(String::new(), |printed, (number, line)| match number {
                    0 => line,
                    1..5 => format!("{printed} {line}"),
                    _ => printed,
                })
            })
        });
        match process.reply(timeout) {
            Ok(ready) => process.ready = ready,
            Err(e) => {
                process.kill();
                let printed = stderr_reader.and_then(|thread| thread.join().ok());
                return Err(format!("{e}; stderr: {}", printed.unwrap_or_default()).into());
            }
        }
        process.started = begin.elapsed();
        Ok(process)
    }

    /// Sends a command and waits for the response.
    ///
    /// # Errors
    /// The database reports an error, exits or times out.
    pub fn ask(&mut self, command: &Value, timeout: Duration) -> Result<Value> {
        let input = self.input.as_mut().ok_or("its input is closed")?;
        writeln!(input, "{command}")?;
        input.flush()?;
        self.reply(timeout)
    }

    fn reply(&self, timeout: Duration) -> Result<Value> {
        let reply = self.replies.recv_timeout(timeout).map_err(|e| match e {
            RecvTimeoutError::Timeout => format!("no answer after {timeout:?}"),
            RecvTimeoutError::Disconnected => "the process ended".into(),
        })?;
        match reply["error"].as_str() {
            Some(error) => Err(Error::from(error.to_owned())),
            None => Ok(reply),
        }
    }

    /// Kills the process and its servers. Returns the unread output.
    pub fn kill(&mut self) -> Vec<Value> {
        if let Some(_open_until_it_is_dead) = self.input.take() {
            // A process that exited on its own has already stopped its servers.
            if matches!(self.child.try_wait(), Ok(None)) {
                for holder in self.holders() {
                    // SAFETY: only sends a signal. They have not been reaped, so the PIDs are
                    // valid.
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

/// A process's thread count, and its resident and anonymous memory in MiB.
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

/// Reads the files under `dir` into the page cache. Some virtual machines evict it on their own,
/// and reads would then measure the disk.
pub fn warm(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => warm(&entry.path()),
            // Ignore files that were deleted meanwhile.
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

/// Waits until a directory's size is stable and returns it.
pub fn settled_disk_bytes(dir: &Path, timeout: Duration) -> u64 {
    let begin = Instant::now();
    let mut size = disk_bytes(dir);
    let mut since = Instant::now();
    while since.elapsed() < Duration::from_secs(2) && begin.elapsed() < timeout {
        std::thread::sleep(Duration::from_millis(200));
        let now = disk_bytes(dir);
        if now != size {
            size = now;
            since = Instant::now();
        }
    }
    size
}
