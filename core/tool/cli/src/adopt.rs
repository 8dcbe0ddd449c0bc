//! `quorumlite adopt` and `quorumlite reject`: the user's choice for or against the files of this
//! machine.

use std::path::Path;

use quorumlite::tool::files::{Mount, resolve};
use serde_json::json;

use crate::failure::Failure;
use crate::output::print_result;
use crate::paths::require_database;

/// Asks the running node in `dir`.
pub fn adopt(dir: &Path, json: bool) -> Result<(), Failure> {
    require_database(dir)?;
    let names = Mount::open(&resolve(dir))?.adopt_files()?;
    #[cfg(target_os = "linux")]
    let has_folders = quorumlite_folders::has_folders(dir);
    #[cfg(not(target_os = "linux"))]
    let has_folders = false;
    let text = if has_folders {
        let adopted = names.iter().map(|name| format!("adopted {name}\n")).collect::<String>();
        format!("{adopted}the cluster gets the folders of --files that it lacks from this machine")
    } else if names.is_empty() {
        "this machine has no file that the cluster lacks. The application no longer waits for the \
         files of machines that are down"
            .to_owned()
    } else {
        format!("adopted {}", names.join(", "))
    };
    Ok(print_result(json, json!({ "adopted": names }), &text)?)
}

/// Asks the running node in `dir`.
pub fn reject(dir: &Path, json: bool) -> Result<(), Failure> {
    require_database(dir)?;
    let paths = Mount::open(&resolve(dir))?.reject_files()?;
    let text = if paths.is_empty() {
        "no file of this machine waits for a decision".to_owned()
    } else {
        format!("the cluster's data stays. These files remain set aside: {}", paths.join(", "))
    };
    Ok(print_result(json, json!({ "rejected": paths }), &text)?)
}
