//! Replaces `unlinked_socket.rs` on systems other than Linux, which cannot connect to a removed
//! file.

use std::io;
use std::path::Path;

pub(super) struct UnlinkedSocket;

impl UnlinkedSocket {
    pub(super) fn new(_: &Path, _: &str) -> io::Result<UnlinkedSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) async fn name_requested(&self) -> io::Result<()> {
        std::future::pending().await
    }
}

#[cfg(unix)]
pub(super) fn find(_: &Path, _: &str) -> Option<(std::path::PathBuf, std::fs::File)> {
    None
}

#[cfg(unix)]
pub(super) fn request_name(_: &Path, _: &str) -> bool {
    false
}
