//! Generates manual pages and shell completions.

use std::io::{self, Write};
use std::path::Path;

use clap::CommandFactory;
use clap_complete::Shell;
use clap_mangen::Man;
use serde_json::json;

use crate::command_line::Cli;
use crate::failure::Failure;
use crate::output::print_result;

/// Runs `quorumlite completions`.
pub fn completions(shell: Shell, json: bool) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "quorumlite", &mut script);
    print(&script, json)
}

/// Runs `quorumlite man`: prints the first page, or writes all of them into `dir`.
pub fn man(dir: Option<&Path>, json: bool) -> Result<(), Failure> {
    let command = Cli::command().disable_help_subcommand(true);
    let Some(dir) = dir else {
        let mut page = Vec::new();
        Man::new(command).render(&mut page)?;
        return print(&page, json);
    };
    let written =
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(command, dir));
    let dir = dir.display().to_string();
    written.map_err(|e| Failure::usage(format!("{dir} cannot be written: {e}")))?;
    Ok(print_result(json, json!({ "directory": dir }), &format!("the manual pages are in {dir}"))?)
}

fn print(text: &[u8], json: bool) -> Result<(), Failure> {
    let mut out = io::stdout();
    if json {
        writeln!(out, "{}", json!({ "text": String::from_utf8_lossy(text) }))?;
    } else {
        out.write_all(text)?;
    }
    Ok(out.flush()?)
}
