//! Arguments from environment variables, for containers.

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Args, Command};

use crate::args::ServeArgs;
use crate::failure::Failure;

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

/// Refuses a mistyped variable of any command, because they share their environment.
pub fn check_variables() -> Result<(), Failure> {
    let serve = ServeArgs::augment_args(Command::new("serve"));
    let arguments = serve.get_arguments().map(|arg| arg.get_id().as_str().to_uppercase());
    let options: Vec<_> = arguments.chain(OTHERS.map(String::from)).collect();
    Ok(quorumlite::host::check_spelling(&options, &RESERVED_WORDS)?)
}

/// Makes `QUORUMLITE_NAME` the fallback for the argument `name`. An empty variable is ignored.
pub fn with_variable(arg: Arg) -> Arg {
    let name = format!("QUORUMLITE_{}", arg.get_id().as_str().to_uppercase());
    let arg = match (std::env::var_os(&name), arg.get_action().clone()) {
        (Some(value), _) if value.is_empty() => return arg,
        (Some(_), ArgAction::SetTrue) => arg.value_parser(BoolishValueParser::new()),
        // A variable cannot be repeated.
        (Some(_), ArgAction::Append) => arg.value_delimiter(','),
        _ => arg,
    };
    arg.env(name).hide_env_values(true)
}
