//! Stands for `folders.rs` on the systems that lack inotify, where `--files` is refused.

use std::sync::Arc;

use quorumlite::tool::fences::Fence;
use quorumlite::tool::files::{Mount, Options, Places};
use quorumlite::{Error, Node, Result};

use super::args::RunArgs;
use super::hooks;

pub struct Folders;

pub struct FolderOptions;

impl FolderOptions {
    pub fn parse(args: &RunArgs, _: &Places, _: Option<&str>) -> Result<FolderOptions> {
        if args.files.is_empty() {
            return Ok(FolderOptions);
        }
        Err(Error::invalid(
            "--files works only on Linux, because no other system reports a change to a file in \
             time for the next commit: keep those files in a shared folder or an object store",
        ))
    }
}

impl Folders {
    pub fn new(_: FolderOptions, _: &Arc<Mount>, _: Options) -> Folders {
        Folders
    }

    pub async fn prepare(&self, _: &Node, _: bool, _: bool) -> Result<Option<String>> {
        Ok(None)
    }

    pub async fn variables(&self) -> Result<hooks::Variables> {
        Ok(Vec::new())
    }

    pub fn were_used(&self) -> bool {
        false
    }

    pub fn can_activate(&self) -> bool {
        true
    }

    pub async fn activate(&self, _: Option<Fence>, _: bool) -> Result<()> {
        Ok(())
    }

    pub async fn watch_other_files(&self) -> Option<()> {
        None
    }

    pub fn failure(&self) -> Option<String> {
        None
    }

    pub async fn flush(&self) -> Result<()> {
        Ok(())
    }

    pub fn deactivate(&self) {}

    pub async fn close(&self) {}
}
