//! Checks the file of a database while no node has it open.

use quorumlite_base::error::{Error, Result};

use super::damaged;
use crate::files::Paths;
use crate::page::Pages;
use crate::places::Places;
use crate::writer::Writer;

/// Reads all pages of the database `name`. `is_known` says whether the log has a state with a checksum.
/// The content is not changed.
///
/// # Errors
/// `CORRUPTION_PAGES`; disk errors.
pub fn check_file(places: &Places, name: &str, is_known: impl Fn(u64) -> bool) -> Result<()> {
    let paths = current_paths(places, name);
    let check = || {
        if !paths.database.exists() {
            return Err(damaged("the file is missing"));
        }
        let mut writer = Writer::open(&paths, None)?;
        match writer.find_damage()?.first() {
            Some(page) => Err(crate::Error::DamagedPage(*page).into()),
            None if writer.position().is_some() || is_known(writer.checksum()) => Ok(()),
            None => Err(damaged("the file is damaged, or another program has changed it")),
        }
    };
    check().map_err(|error: Error| {
        let advice = "open the node to repair it from its cluster, or restore a backup";
        error.context(paths.database.display()).with_advice(advice)
    })
}

/// The log index of the last commit in the file of the database `name`, if the file says that.
pub fn file_index(places: &Places, name: &str) -> Option<u64> {
    let paths = Some(current_paths(places, name)).filter(|paths| paths.database.exists())?;
    Some(Writer::open(&paths, None).ok()?.position()?.index)
}

/// After a restore, or with new places, the node has yet to move the file.
fn current_paths(places: &Places, name: &str) -> Paths {
    let paths = places.paths(name);
    let mut all = [places.private_path(name, "db"), places.unplaced_path(name)].into_iter();
    Paths { database: all.find(|it| it.exists()).unwrap_or(paths.database), ..paths }
}
