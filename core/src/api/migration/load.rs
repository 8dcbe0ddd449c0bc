//! Turns [`Migrations`] into a checked list.

use quorumlite_base::env::blocking;
use quorumlite_base::error::Result;

use super::definition::{Migration, Migrations, invalid_migration};
use super::folder::read_folder;

/// The largest integer that every binding represents exactly.
const MAX_VERSION: u64 = (1 << 53) - 1;

impl Migrations {
    /// Loads the migrations, sorted by version.
    pub(super) async fn load(&self) -> Result<Vec<Migration>> {
        let mut all = match self.clone() {
            Migrations::List(all) => all,
            Migrations::Folder(path) => blocking(move || read_folder(&path)).await?,
        };
        all.sort_by_key(|migration| migration.version);
        if let Some([one, other]) = all.windows(2).find(|two| two[0].version == two[1].version) {
            let one = one.title();
            let other = other.title();
            return Err(invalid_migration(format!(
                "{one} and {other} have the same version: renumber one"
            )));
        }
        match all.last() {
            None => Err(invalid_migration("no migrations were found: check the folder or list")),
            Some(last) if last.version > MAX_VERSION => Err(invalid_migration(format!(
                "{}: the version exceeds {MAX_VERSION}",
                last.title()
            ))),
            Some(_) => Ok(all),
        }
    }
}
