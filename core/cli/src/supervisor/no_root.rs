//! Replaces `root.rs` on systems other than Linux, where the command must keep the user of `run`.

use std::io;
use std::path::Path;
use std::process::Command;

use tokio::sync::watch;

pub fn protect(_: &Path) -> quorumlite::Result<()> {
    Ok(())
}

pub struct Guard {
    pub denial: watch::Receiver<Option<String>>,
}

impl Guard {
    pub fn start(_: &mut Command, _: &Path, _: &Path) -> io::Result<Option<Guard>> {
        Ok(None)
    }
}
