//! `quorumlite adopt`: names this machine as the source of the files that the cluster does not
//! have.

use std::path::Path;

use quorumlite::pages::{Mount, resolve};
use serde_json::json;

use crate::failure::Failure;
use crate::output::print_result;
use crate::run::require_database;

/// Asks the running node in `dir`.
pub fn adopt(dir: &Path, json: bool) -> Result<(), Failure> {
    require_database(dir)?;
    let names = Mount::open(&resolve(dir))?.adopt_files()?;
    let text = if names.is_empty() {
        "this machine has no file that the cluster lacks. The application no longer waits for the \
         files of machines that are down"
            .to_owned()
    } else {
        format!("adopted {}", names.join(", "))
    };
    Ok(print_result(json, json!({ "adopted": names }), &text)?)
}
