//! Tells `quorumlite run` that a process has been denied its database, so that the health check can
//! fail. That goes through a named pipe, because the node may be just what it cannot reach. Each line
//! has the ID of the process, a space and the reason.

use std::error::Error as _;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::fork;

/// Has the path of the pipe. It is set only if `run` is root.
pub const DENIALS_VARIABLE: &str = "QUORUMLITE_VFS_DENIALS";

static PIPE: OnceLock<Option<PathBuf>> = OnceLock::new();

/// Reads the variable. A server may clear the environment of its workers later.
pub(crate) fn find_pipe() {
    fork::once(&PIPE, || std::env::var_os(DENIALS_VARIABLE).map(PathBuf::from));
}

/// Sends the `line` that describes `error`, if the process's user is the cause of that.
pub(crate) fn report(error: &Error, line: &str) {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    let is_denial =
        matches!(error.code(), ErrorCode::ConfigPermission | ErrorCode::NodeUnreachable)
            || cause.is_some_and(|cause| cause.kind() == io::ErrorKind::PermissionDenied);
    if is_denial && let Some(Some(pipe)) = PIPE.get() {
        _ = send(pipe, line);
    }
}

#[cfg(target_os = "linux")]
fn send(pipe: &std::path::Path, line: &str) -> io::Result<()> {
    use rustix::fs::{Mode, OFlags};
    let user = rustix::process::geteuid();
    if !user.is_root() {
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let pipe = rustix::fs::open(pipe, flags, Mode::empty())?;
        let line = format!("{} user {}: {line}\n", std::process::id(), user.as_raw());
        rustix::io::write(pipe, line.as_bytes())?;
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn send(_: &std::path::Path, _: &str) -> io::Result<()> {
    Ok(())
}
