//! Checks and syncs the files of databases while no node has them open.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{fs, io};

use quorumlite_base::error::{Error, Result};

use super::errors::damaged;
use crate::file::at;
use crate::files::Paths;
use crate::page::Pages;
use crate::places::{FOLDER, MAIN, Places};
use crate::writer::Writer;

/// Reads all pages of the database `name`. `is_known` says whether the log has a state with a
/// checksum. The content is not changed.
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
        let advice = "a member repairs this from its cluster at its next scrub, so open it once \
                      with check_interval (QUORUMLITE_CHECK_INTERVAL) set to 5 seconds. Or restore \
                      a backup";
        error.context(paths.database.display()).with_advice(advice)
    })
}

/// The log index of the last commit in the file of the database `name`, if the file says that.
pub fn file_index(places: &Places, name: &str) -> Option<u64> {
    let paths = current_paths(places, name);
    if !paths.database.exists() {
        return None;
    }
    Some(Writer::open(&paths, None).ok()?.position()?.index)
}

/// Makes the file of the database `name` durable, with the record of its position.
///
/// # Errors
/// Those of [`Writer::open`] and [`Writer::sync`].
pub fn sync_file(places: &Places, name: &str) -> Result<()> {
    let mut writer = Writer::open(&current_paths(places, name), None)?;
    writer.sync()?;
    if let Some(position) = writer.position() {
        writer.record_intent(position)?;
    }
    Ok(())
}

/// Finds a file that the node has written for none of the `known` databases, and that may have
/// commits after the log index `last`. A power cut leaves one if the log loses its creation.
///
/// # Errors
/// Disk errors; `DATABASE_UNAVAILABLE` if such a file is locked.
pub fn find_unlogged_file(places: &Places, known: &[&str], last: u64) -> Result<Option<PathBuf>> {
    let known: BTreeSet<_> = known.iter().map(|name| places.paths(name).checksums).collect();
    let names = places.list().chain([MAIN.to_owned()]);
    let named = names.map(|name| current_paths(places, &name));
    // A file without checksums is the application's own.
    let written = named.filter(|paths| paths.checksums.exists() && paths.database.exists());
    for paths in written.chain(private_files(places)?) {
        if !known.contains(&paths.checksums) && may_have_commits_after(&paths, last)? {
            return Ok(Some(paths.database));
        }
    }
    Ok(None)
}

fn may_have_commits_after(paths: &Paths, last: u64) -> Result<bool> {
    let writer = match Writer::open(paths, None) {
        Err(crate::Error::NotADatabase | crate::Error::NotWal) => return Ok(false),
        opened => opened?,
    };
    Ok(match writer.position() {
        Some(position) => position.index > last,
        // A new file has one page until its first commit.
        None => writer.shape().page_count > 1,
    })
}

/// The databases in the data directory, whose names cannot be derived from their files.
fn private_files(places: &Places) -> Result<Vec<Paths>> {
    let folder = places.dir().join(FOLDER);
    let entries = match fs::read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(at(&folder))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let database = entry.map_err(at(&folder))?.path();
        if database.extension().is_some_and(|extension| extension == "db") {
            files.push(Paths {
                checksums: database.with_extension("checksums"),
                database,
                obstacle: None,
            });
        }
    }
    Ok(files)
}

/// After a restore, or with new places, the node has yet to move the file.
fn current_paths(places: &Places, name: &str) -> Paths {
    let paths = places.paths(name);
    let earlier = [places.private_path(name, "db"), places.unplaced_path(name)];
    let database = earlier.into_iter().find(|path| path.exists()).unwrap_or(paths.database);
    Paths { database, ..paths }
}
