//! Verifies a file of the system database that no node has open. The functions block.

use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};

use crate::database::Database;
use crate::health::Health;
use crate::image::Image;
use crate::state::applied::{self, Applied, Owner};
use crate::state::catalog::{self, Catalog};
use crate::storage::errors::damaged;
use crate::storage::file::File;

/// The content of a sound system database.
#[derive(Debug, Default)]
pub struct Checked {
    pub applied: Applied,
    /// The ID of the data directory, if it is stored.
    pub owner: Option<Owner>,
    pub catalog: Catalog,
}

/// Checks all pages and rows in the data directory `dir`, which the caller has locked. The data is
/// not changed, but SQLite may roll back a transaction that a crash has interrupted.
///
/// # Errors
/// `CORRUPTION_DATABASE`, `FORMAT_TOO_NEW`; disk errors.
pub fn check_database(dir: &Path) -> Result<Checked> {
    let path = Database::path_in(dir);
    if path.exists() { check(&path) } else { Ok(Checked::default()) }
}

/// Checks a received image, and returns its applied state.
///
/// # Errors
/// `MALFORMED_MESSAGE` if it is incomplete or damaged; `FORMAT_TOO_NEW`; disk errors.
pub fn verify_image(path: &Path) -> Result<Applied> {
    match check(path) {
        Ok(checked) if checked.applied.position.is_some() => Ok(checked.applied),
        Err(error) if error.kind() != ErrorKind::Corruption => Err(error),
        checked => {
            let message = "the copy of the system database is damaged: it has to be sent again";
            let error = Error::new(ErrorCode::MalformedMessage, message);
            Err(error.with_source(checked.err().unwrap_or_else(|| damaged("it is empty"))))
        }
    }
}

/// The catalog in a file that has passed [`verify_image`].
pub fn catalog_of(path: &Path) -> Result<Catalog> {
    catalog::load(&File::open(path)?)
}

fn check(path: &Path) -> Result<Checked> {
    let file = File::open(path)?;
    Image::open(path, Applied::default(), Health::default())?.scan(&Cancel::new(), |_| Ok(()))?;
    file.check_structure()?;
    let owner = applied::load_owner(&file)?;
    let catalog = catalog::load(&file)?;
    Ok(Checked { applied: Database::new(path).load(file)?, owner, catalog })
}
