//! [`Root`]: makes sure that a folder of `--files` stays the same one while the machine is active.
//! If it were removed or replaced, all of its files would look deleted.

use std::path::Path;

use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::directory::{Directory, cannot};
use crate::events::{Events, Watch};
use crate::selection::Folder;

#[derive(Clone)]
pub(crate) struct Root {
    pub(crate) folder: Folder,
    watch: Watch,
    /// The cluster does not have it yet, and gets it from this machine.
    pub(crate) is_new: bool,
}

impl Root {
    /// Creates the folder if it is missing.
    pub(crate) fn open(folder: &Folder, is_new: bool, events: &Events) -> Result<Root> {
        let directory = Directory::create(&folder.path).map_err(cannot("create", &folder.path))?;
        let watch = events.identify(&directory).map_err(cannot("watch", &folder.path))?;
        events.add_root(&folder.given, watch, directory.stat);
        Ok(Root { folder: folder.clone(), watch, is_new })
    }

    /// Returns `None` if the path now leads to another folder, or to none.
    pub(super) fn find(&self, events: &Events) -> Result<Option<Directory>> {
        if !self.folder.is_still_named() {
            return Ok(None);
        }
        let find = || match Directory::open(&self.folder.path)? {
            Some(directory) if events.identify(&directory)? == self.watch => Ok(Some(directory)),
            _ => std::io::Result::Ok(None),
        };
        find().map_err(cannot("open", &self.folder.path))
    }

    /// As [`Root::find`], but fails if the folder is gone.
    pub(super) fn directory(&self, events: &Events) -> Result<Directory> {
        self.find(events)?.ok_or_else(|| lost(&self.folder.given))
    }
}

pub(super) fn lost(path: &Path) -> Error {
    let message = format!(
        "{} was removed or replaced. The cluster keeps its files. If the application replaces that \
         folder on purpose, give --files the folder above it",
        path.display()
    );
    Error::new(ErrorCode::DatabaseUnavailable, message)
}
