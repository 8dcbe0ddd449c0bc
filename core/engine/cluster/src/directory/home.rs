//! [`Home`]: where a member last ran, on the network and on disk.
//!
//! The file contains its own [`PersistentId`], so a copy of it does not match its content. It is
//! replaced by a new file whenever a member has opened or closed. A copy from before then is
//! therefore detected even if it is written over the file, or if a tool skips unchanged files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use quorumlite_base::env::simulation::simulator;
use quorumlite_base::error::Result;
use quorumlite_base::host::persistent_id::PersistentId;

use super::{DataDirectory, directory_error};

pub(crate) const HOME_FILE: &str = "quorumlite.home";

/// The content of [`HOME_FILE`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Home {
    /// The address at which the node last entered its cluster.
    pub address: Option<String>,
    /// The addresses that the node must not dial. It may be a copy, and they the original's members.
    pub avoided: BTreeSet<String>,
}

/// Whether the files of a directory are the ones that its node wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Original,
    Copy,
    /// The directory is new, was written by version 0.4, or has had [`accept_move`].
    Unknown,
}

impl Home {
    /// Blocks.
    pub(crate) fn load(directory: &DataDirectory) -> Result<(Home, Origin)> {
        let read = || {
            let mut file = directory.folder.open_file(HOME_FILE)?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            io::Result::Ok((bytes, id_of(&file)?))
        };
        let mut home = Home::default();
        let (bytes, actual) = match read() {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((home, Origin::Unknown)),
            read => read.map_err(|e| directory_error(directory.path(), e))?,
        };
        let mut origin = Origin::Copy;
        for line in String::from_utf8_lossy(&bytes).lines() {
            match line.split_once(' ') {
                Some(("file", id)) => {
                    if PersistentId::parse(id).is_some_and(|id| id.is_same_file(actual)) {
                        origin = Origin::Original;
                    }
                }
                Some(("address", address)) => home.address = Some(address.to_owned()),
                Some(("avoid", address)) => _ = home.avoided.insert(address.to_owned()),
                // A later version may add lines.
                _ => {}
            }
        }
        Ok((home, origin))
    }

    /// Stores this durably, which makes the directory an [original](Origin::Original). Blocks.
    pub(crate) fn save(&self, directory: &DataDirectory) -> Result<()> {
        let text = |file: &File| {
            let mut text = format!("file {}\n", id_of(file)?);
            text.extend(self.address.iter().map(|address| format!("address {address}\n")));
            text.extend(self.avoided.iter().map(|address| format!("avoid {address}\n")));
            Ok(text)
        };
        directory.save_file_with(HOME_FILE, text, true)
    }
}

/// The simulation writes a disk's files anew for each process.
fn id_of(file: &File) -> io::Result<PersistentId> {
    match simulator() {
        Some(simulator) => Ok(PersistentId::simulated(simulator.disk_number())),
        None => PersistentId::of(file),
    }
}

/// See `quorumlite::accept_move`.
pub fn accept_move(path: &Path) -> Result<()> {
    let directory = DataDirectory::open_existing(path)?;
    match directory.folder.remove(HOME_FILE).and_then(|()| directory.folder.sync()) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(directory_error(path, e)),
        _ => Ok(()),
    }
}
