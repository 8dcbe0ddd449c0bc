//! What `run` does only as root on Linux, where its command may drop its privileges.
//!
//! The node serves that user as a guest. This keeps the data directory and the secrets from it, and
//! hears of the processes that cannot use their database.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite::host::accounts::is_root;
use quorumlite::host::exposed;
use quorumlite::tool::files::DENIALS_VARIABLE;
use quorumlite::{Error, ErrorCode, Result};
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::command_exit::CommandExit;
use super::options::Variables;
use super::processes::Processes;
use super::say;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the health check fails after a denial. Without requests, nothing else would end that.
const DENIAL_TIME: Duration = Duration::from_secs(30);
/// The most that is read from the pipe in one interval.
const MAX_DENIAL_BYTES: u64 = 64 << 10;

/// Keeps other users from redirecting the operations on the data directory `dir` and on the places.
///
/// # Errors
/// `Config` (`CONFIG_PERMISSION`) if another user has the directory. Its content decides which files
/// the node writes.
pub fn protect(dir: &Path) -> Result<()> {
    if !is_root() || exposed::protect(dir) {
        return Ok(());
    }
    let message = format!(
        "{0} belongs to another user, so root does not trust it: run this as that user, as with \
         `sudo -u`. If root should run the node, and you trust the content: chown -R root {0}",
        dir.display()
    );
    Err(Error::new(ErrorCode::ConfigPermission, message))
}

/// Watches over one command, until it is dropped.
pub struct Guard {
    /// Why the application has recently been unable to use its database.
    pub denial: watch::Receiver<Option<String>>,
    dir: Arc<File>,
    _task: JoinSet<()>,
}

impl Guard {
    /// Prepares the environment of `command`, which has this startup `folder`. Returns `None`
    /// unless this process is root.
    pub fn start(
        command: &mut Command,
        dir: &Path,
        folder: &Path,
        exit: &CommandExit,
    ) -> io::Result<Option<Guard>> {
        if !is_root() {
            return Ok(None);
        }
        for name in Variables::of_node() {
            command.env_remove(name);
        }
        let pipe = create_pipe(command, folder)?;
        let dir = Arc::new(exposed::open_dir(dir)?);
        let (sender, denial) = watch::channel(None);
        let mut task = JoinSet::new();
        task.spawn(report_denials(pipe, exit.clone(), sender));
        task.spawn(keep_private(dir.clone()));
        Ok(Some(Guard { denial, dir, _task: task }))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        _ = make_private(&self.dir);
    }
}

/// Only the processes of `command` know the pipe's name, so no other user can fail the health check.
fn create_pipe(command: &mut Command, folder: &Path) -> io::Result<File> {
    let hidden = folder.join("denials");
    rustix::fs::mkdir(&hidden, Mode::RWXU)?;
    fs::set_permissions(&hidden, Permissions::from_mode(0o711))?;
    let create = |path: &Path| Ok(mknodat(CWD, path, FileType::Fifo, Mode::RUSR, 0)?);
    let path = tempfile::Builder::new().rand_bytes(24).make_in(hidden, create)?.keep()?.1;
    fs::set_permissions(&path, Permissions::from_mode(0o622))?;
    command.env(DENIALS_VARIABLE, &path);
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Warns of any denial, but fails the health check only for those of the application itself.
async fn report_denials(pipe: File, exit: CommandExit, denial: watch::Sender<Option<String>>) {
    let mut last_denied = Instant::now();
    let mut last_warned = None::<Instant>;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if last_denied.elapsed() > DENIAL_TIME {
            denial.send_replace(None);
        }
        let lines = BufReader::new(io::Read::take(&pipe, MAX_DENIAL_BYTES)).lines();
        let Some(line) = lines.map_while(io::Result::ok).last() else { continue };
        let line = line.replace(char::is_control, " ");
        let Some((process, line)) = line.split_once(' ') else { continue };
        if is_application(process.parse().unwrap_or(0), exit.clone()).await {
            last_denied = Instant::now();
            let reason = format!("the application cannot use its database as {line}");
            if denial.send_replace(Some(reason.clone())).is_none() {
                say(format!("warning: {reason}")).await;
            }
        } else if last_warned.is_none_or(|time| time.elapsed() > DENIAL_TIME) {
            last_warned = Some(Instant::now());
            say(format!("warning: a program cannot use its database as {line}")).await;
        }
    }
}

async fn is_application(process: u32, exit: CommandExit) -> bool {
    let decide = move || {
        let processes = Processes::list(&exit);
        processes.program_of(process).is_some_and(|program| processes.is_application(&program))
    };
    tokio::task::spawn_blocking(decide).await.unwrap_or(false)
}

/// Takes the data directory back from a start script that runs `chown -R` or `chmod -R` above it.
async fn keep_private(dir: Arc<File>) {
    loop {
        let dir = dir.clone();
        _ = tokio::task::spawn_blocking(move || make_private(&dir)).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn make_private(dir: &File) -> io::Result<()> {
    let found = dir.metadata()?;
    if found.uid() != 0 || found.mode() & 0o077 != 0 {
        fchown(dir, Some(0), Some(0))?;
        dir.set_permissions(Permissions::from_mode(0o700))?;
    }
    Ok(())
}
