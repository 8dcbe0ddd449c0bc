//! Replaces `root.rs` on systems other than Linux, where the command must keep the user of `run`.

use std::io;
use std::path::Path;
use std::process::Command;

use tokio::sync::watch;

use super::command_exit::CommandExit;

pub fn protect(_: &Path) -> quorumlite::Result<()> {
    Ok(())
}

pub struct Guard {
    pub denial: watch::Receiver<Option<String>>,
}

impl Guard {
    pub fn start(
        _: &mut Command,
        _: &Path,
        _: &Path,
        _: &CommandExit,
    ) -> io::Result<Option<Guard>> {
        Ok(None)
    }
}
