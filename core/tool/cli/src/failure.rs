//! [`Failure`]: command errors and their exit statuses.

use std::io::Write;
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use quorumlite::{CheckReport, Error, ErrorCode, ErrorKind, Severity};
use serde_json::json;

use crate::output::Output;

/// Why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// An error from the library, or in its format.
    Node(Error),
    /// The output cannot be written.
    Output(io::Error),
    /// Ctrl-C was pressed.
    Interrupted,
    /// Exit with this status and print nothing more.
    Ended(i32),
}

/// The code of errors that originate in this tool.
pub const COMMAND: ErrorCode = ErrorCode::ConfigCommand;
/// The exit status if a retry may succeed.
pub const RETRY_LATER: i32 = 3;
/// The exit status for damaged data.
pub const DAMAGED: i32 = 4;

impl Failure {
    /// An error for an invalid command or argument.
    pub fn usage(message: impl Into<String>) -> Failure {
        Error::new(COMMAND, message).into()
    }

    /// The exit status, as listed by `quorumlite --help`.
    pub fn status(&self) -> i32 {
        match self {
            Failure::Node(error) => match error.kind() {
                ErrorKind::Config | ErrorKind::Closed => 2,
                ErrorKind::Conflict
                | ErrorKind::Unavailable
                | ErrorKind::Timeout
                | ErrorKind::Busy => RETRY_LATER,
                ErrorKind::Corruption => DAMAGED,
                _ => 1,
            },
            Failure::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 141,
            Failure::Output(_) => 1,
            Failure::Interrupted => 130,
            Failure::Ended(status) => *status,
        }
    }

    /// Prints the failure on standard error, unless it is a silent one.
    pub fn report(&self, json: bool) {
        self.report_at(json, None);
    }

    /// Like [`Failure::report`], with the line of the script to which it belongs.
    pub fn report_at(&self, json: bool, line: Option<u64>) {
        let silent = matches!(self.status(), 141) || matches!(self, Failure::Ended(_));
        if silent {
            return;
        }
        if !json {
            return match line {
                Some(line) => print_error(format_args!("Error near line {line}: {self}")),
                None => print_error(format_args!("Error: {self}")),
            };
        }
        let mut error = match self {
            Failure::Node(error) => json!({
                "kind": error.kind().as_str(),
                "code": error.code().as_str(),
                "message": error.message(),
                "retryable": error.retryable(),
                "maybe_applied": error.maybe_applied(),
            }),
            failure => json!({ "message": failure.to_string() }),
        };
        if let Some(line) = line {
            error["line"] = line.into();
        }
        print_error(json!({ "error": error }));
    }
}

/// The error for a file or folder that the tool must write.
pub fn unusable(path: &Path, error: io::Error) -> Error {
    let message = format!("cannot write in {}: {error}. Check its permissions", path.display());
    Error::invalid(message)
}

/// Fails if the report has errors other than the `expected` codes.
///
/// # Errors
/// `Corruption`, with the code of the first of them.
pub fn refuse_damage(report: &CheckReport, expected: &[ErrorCode]) -> Result<(), Error> {
    let errors = report.findings.iter().filter(|finding| finding.severity == Severity::Error);
    let errors: Vec<_> =
        errors.filter(|finding| !expected.contains(&ErrorCode::from_name(&finding.code))).collect();
    let Some(first) = errors.first() else { return Ok(()) };
    let messages: Vec<&str> = errors.iter().map(|finding| finding.message.as_str()).collect();
    Err(Error::of_kind(
        ErrorKind::Corruption,
        ErrorCode::from_name(&first.code),
        messages.join("; "),
    ))
}

/// Writes a line to standard error, ignoring failure.
pub fn print_error(line: impl fmt::Display) {
    let mut errors = Output::errors();
    _ = writeln!(errors, "{line}").and_then(|()| errors.flush());
}

/// As [`print_error`], but waits only briefly for a full pipe or a disk that hangs.
pub async fn print_without_blocking(line: String) {
    const WAIT: Duration = Duration::from_millis(100);
    _ = tokio::time::timeout(WAIT, tokio::task::spawn_blocking(|| print_error(line))).await;
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // These codes add no information.
            Failure::Node(error) if matches!(error.code(), COMMAND | ErrorCode::SQLITE_ERROR) => {
                error.fmt(f)
            }
            Failure::Node(error) => write!(f, "{error} ({})", error.code()),
            Failure::Output(error) => write!(f, "cannot write the output: {error}"),
            Failure::Interrupted => f.write_str("interrupted"),
            Failure::Ended(_) => Ok(()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Node(error)
    }
}

/// A bare I/O error is an output error: errors on other files are wrapped with the file's name.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Output(error)
    }
}

/// Prints a warning on standard error.
pub fn print_warning(warning: &str, json: bool) {
    if json {
        print_error(json!({ "warning": warning }))
    } else {
        print_error(format_args!("Warning: {warning}"))
    }
}
