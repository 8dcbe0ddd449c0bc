//! `quorumlite hash-password`: hashes a password for the users file.

use std::io::{self, IsTerminal};

use serde_json::json;

use crate::failure::Failure;
use crate::output::print_result;

/// Reads a password and prints its hash. It is not an argument, which other users could see.
pub fn hash_password(json: bool) -> Result<(), Failure> {
    let password = read().map_err(|e| Failure::usage(format!("cannot read the password: {e}")))?;
    let hash = quorumlite_http::hash_password(&password)?;
    Ok(print_result(json, json!({ "hash": hash }), &hash)?)
}

fn read() -> io::Result<String> {
    if io::stdin().is_terminal() {
        return rpassword::prompt_password("Password: ");
    }
    io::stdin().lines().next().transpose().map(Option::unwrap_or_default)
}
