//! The result codes that SQLite gets (<https://www.sqlite.org/rescode.html>). A driver shows only
//! the code, so the reason goes to standard error.

use std::cell::RefCell;
use std::ffi::c_int;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode};
use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

/// The extended result code of a commit that may still take effect. Its value is 25610.
pub const SQLITE_IOERR_COMMIT_UNKNOWN: c_int = ffi::SQLITE_IOERR | 100 << 8;

/// The same reason is not printed again for this long.
const REPEAT_TIME: Duration = Duration::from_secs(10);

thread_local! {
    /// Within [`capture_error`], the first error so far.
    static CAPTURED: RefCell<Option<Option<Error>>> = const { RefCell::new(None) };
}

/// Runs `work`, and also returns the first error behind the result codes that this VFS has given to
/// SQLite on this thread meanwhile. Nothing is printed.
pub fn capture_error<T>(work: impl FnOnce() -> T) -> (T, Option<Error>) {
    let outer = CAPTURED.replace(Some(None));
    (work(), CAPTURED.replace(outer).flatten())
}

/// Returns whether somebody is waiting for the error.
pub(crate) fn capture(error: &Error) -> bool {
    let keep = |first: &mut Option<Error>| _ = first.get_or_insert_with(|| error.clone());
    CAPTURED
        .try_with(|captured| captured.borrow_mut().as_mut().map(keep).is_some())
        .unwrap_or(false)
}

/// Prints `error`, and returns its code, which is `otherwise` unless there is a more specific one.
/// It is never `SQLITE_BUSY`, after which SQLite would let the application repeat a failed commit.
pub(crate) fn report(path: &Path, error: &Error, otherwise: c_int) -> c_int {
    let code = match error.code() {
        _ if error.effect() == Effect::Unknown => SQLITE_IOERR_COMMIT_UNKNOWN,
        ErrorCode::SQLITE_NOTADB => return ffi::SQLITE_NOTADB,
        // The caller knows the reason.
        ErrorCode::Cancelled => return ffi::SQLITE_INTERRUPT,
        ErrorCode::SQLITE_FULL | ErrorCode::BusyFeedFull => ffi::SQLITE_FULL,
        ErrorCode::CorruptionPages => ffi::SQLITE_IOERR_DATA,
        _ => otherwise,
    };
    if capture(error) {
        return code;
    }
    let path = path.display().to_string();
    let message = error.message();
    let subject = if message.contains(&path) { String::new() } else { format!("{path}: ") };
    let line = format!("{subject}{message} ({})", error.code());
    crate::denials::report(error, &line);
    print(format!("quorumlite: error: {line}\n"));
    code
}

/// The VFS sees `PRAGMA locking_mode` only if it names a replicated database, or that is the main
/// one.
pub(crate) fn exclusive_mode() -> Error {
    let message = "SQLite has stopped asking for locks: do not use PRAGMA locking_mode=EXCLUSIVE \
                   on a connection that attaches a replicated database";
    Error::new(ErrorCode::ConfigDatabases, message)
}

/// A guest may not open or create a database file.
pub(crate) fn denied(cause: std::io::Error) -> Error {
    let message = format!(
        "this user may not use the file ({cause}): give it and its folder to the application's \
         user, who must exist on every machine"
    );
    Error::new(ErrorCode::ConfigPermission, message)
}

/// The node must be able to read the header, to keep the file in WAL mode.
pub(crate) fn encrypted() -> Error {
    let message = "an encrypted database, such as SQLCipher's, cannot be replicated: remove the \
                   key and encrypt the disk instead, or use the HTTP API";
    Error::new(ErrorCode::ConfigDatabases, message)
}

fn print(line: String) {
    static LAST: Mutex<Option<(String, Instant)>> = Mutex::new(None);
    // After a fork, a thread that no longer exists may hold the mutex.
    if let Some(mut last) = LAST.try_lock() {
        if last.as_ref().is_some_and(|(same, at)| *same == line && env::since(*at) < REPEAT_TIME) {
            return;
        }
        *last = Some((line.clone(), env::now()));
    }
    match env::simulation::simulator() {
        Some(_) => tracing::warn!("{}", line.trim_end()),
        None => _ = std::io::stderr().write_all(line.as_bytes()),
    }
}
