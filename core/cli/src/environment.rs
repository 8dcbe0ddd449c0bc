//! Arguments from environment variables, for containers.

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction};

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
