//! Accepts `sqlite3`-style options, such as `-header` and `-csv`.

use std::ffi::OsString;

use crate::mode::Mode;

/// Rewrites `sqlite3`-style options for clap, which would parse `-header` as six short flags.
pub fn normalize(arguments: Vec<OsString>) -> Vec<OsString> {
    let command = arguments.iter().skip(1).find(|argument| *argument != "--json");
    if command.is_none_or(|command| command != "shell") {
        return arguments;
    }
    let mut ours = Vec::new();
    let mut options_ended = false;
    for argument in arguments {
        options_ended |= argument == "--";
        let is_value =
            ours.last().is_some_and(|last| TAKE_ANY_TEXT.iter().any(|name| last == name));
        match argument.to_str().filter(|_| !options_ended && !is_value).and_then(word) {
            None => ours.push(argument),
            // In `sqlite3`, `-csv` ends rows with a plain newline, unlike `.mode csv`.
            Some("csv") => ours.extend(["--mode=csv".into(), "--newline=\n".into()]),
            Some("headers") => ours.push("--header".into()),
            Some(mode) if Mode::is_name(mode) => ours.push(format!("--mode={mode}").into()),
            Some(other) => ours.push(format!("--{other}").into()),
        }
    }
    ours
}

const TAKE_ANY_TEXT: [&str; 3] = ["--newline", "--nullvalue", "--separator"];

/// The name of an option that is a word.
fn word(argument: &str) -> Option<&str> {
    let word = argument.strip_prefix("--").or(argument.strip_prefix('-'))?;
    let is_word = word.len() > 1 && word.bytes().all(|b| b.is_ascii_lowercase());
    // `--json` is a global option, not just a mode.
    (is_word && argument != "--json").then_some(word)
}
