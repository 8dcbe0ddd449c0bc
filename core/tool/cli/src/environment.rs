//! Arguments from environment variables, for containers.

use std::env;
use std::path::PathBuf;

use clap::builder::{BoolishValueParser, ValueParser};
use clap::{Arg, ArgAction, Args, Command};
use quorumlite::Error;

use crate::args::ServeArgs;
use crate::failure::Failure;
use crate::list::item;

/// The variables that are no argument of `serve`.
const OTHERS: [&str; 9] = [
    "DATABASES",
    "EXTENSION",
    "RUN",
    "VFS",
    "HISTORY",
    "SECRET",
    "TOKEN",
    "BACKUP_KEY",
    "BACKUP_OLD_KEYS",
];

/// An unknown variable with one of these words is meant for us, and ignoring it would lose or
/// expose data.
const RESERVED_WORDS: [&str; 9] =
    ["PEER", "JOIN", "SECRET", "TOKEN", "KEY", "BACKUP", "RESTORE", "IMPORT", "FILES"];

/// Any text is a valid secret, and `run` sets the last one itself.
const VERBATIM: [&str; 5] = ["SECRET", "TOKEN", "BACKUP_KEY", "BACKUP_OLD_KEYS", "RUN"];

/// Refuses a mistyped or garbled variable of any command, because they share their environment.
pub fn check_variables() -> Result<(), Failure> {
    for (name, _) in env::vars_os() {
        if let Some(option) = name.to_string_lossy().strip_prefix("\u{feff}QUORUMLITE_") {
            return Err(Error::invalid(format!(
                "QUORUMLITE_{option} has a byte order mark before its name: save the file that \
                 sets it as UTF-8 without one"
            ))
            .into());
        }
    }
    let serve = ServeArgs::augment_args(Command::new("serve"));
    let arguments = serve.get_arguments().map(|arg| arg.get_id().as_str().to_uppercase());
    let options: Vec<_> = arguments.chain(OTHERS.map(String::from)).collect();
    quorumlite::host::check_spelling(&options, &RESERVED_WORDS)?;
    for option in options.iter().filter(|option| !VERBATIM.contains(&option.as_str())) {
        let name = format!("QUORUMLITE_{option}");
        let Some(value) = env::var_os(&name) else { continue };
        let parts = match option.as_str() {
            "DATABASES" => env::split_paths(&value).map(PathBuf::into_os_string).collect(),
            _ => vec![value],
        };
        // The value is not shown, as it may have credentials.
        if let Some(flaw) = parts.iter().find_map(|part| flaw(&part.to_string_lossy())) {
            return Err(Error::invalid(format!("{name} {flaw}")).into());
        }
    }
    Ok(())
}

/// What a shell would have removed from `value`, but the reader of an env file has not. Repairing
/// it would abandon the data that 0.4 may have stored under the garbled path.
fn flaw(value: &str) -> Option<&'static str> {
    Some(if value.contains('\r') {
        "has a carriage return: save the file that sets it with LF line ends"
    } else if value.starts_with(['"', '\'']) {
        "begins with a quote: remove the quotes, which `docker --env-file` and others keep"
    } else if value.trim() != value {
        "begins or ends with a blank or a line break: remove it"
    } else if value.starts_with("~/") || value.starts_with('$') {
        "begins with ~ or $, which only a shell expands: write the value out"
    } else {
        return None;
    })
}

/// Makes `QUORUMLITE_NAME` the fallback for the argument `name`. An empty variable is ignored.
pub fn with_variable(arg: Arg) -> Arg {
    let name = format!("QUORUMLITE_{}", arg.get_id().as_str().to_uppercase());
    let arg = match (env::var_os(&name), arg.get_action().clone()) {
        (Some(value), _) if value.is_empty() => return arg,
        (Some(_), ArgAction::SetTrue) => arg.value_parser(BoolishValueParser::new()),
        // A variable cannot be repeated.
        (Some(_), ArgAction::Append) => {
            let kind = arg.get_value_parser().type_id();
            let arg = arg.value_delimiter(',');
            if kind == ValueParser::path_buf().type_id() {
                arg.value_parser(item::<PathBuf>)
            } else if kind == ValueParser::string().type_id() {
                arg.value_parser(item::<String>)
            } else {
                arg
            }
        }
        _ => arg,
    };
    arg.env(name).hide_env_values(true)
}
